/**
 * Observer of each write to this side's disks. It is called on a primary in the order in which the guest made them, and
 * on a standby before the write is applied.
 */
export interface DiskWriteWatcher {
  /** The watcher must neither change nor retain `data`. `disk` is an index into the guest's disks. */
  writeDisk(disk: number, offset: number, data: Uint8Array): void;
  zeroDisk(disk: number, offset: number, bytes: number): void;
  /** The disk has `bytes` from now on, and its new part counts as written. */
  growDisk?(disk: number, bytes: number): void;
  /** Later writes belong to this epoch of the session; all writes of earlier epochs have been reported. */
  beginEpoch(epoch: number): void;
}
