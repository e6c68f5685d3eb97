/**
 * Is told of each write to this side's disks: on a primary before the guest learns that the write is done, on a standby
 * before it is applied.
 */
export interface DiskWriteWatcher {
  /** The watcher must not change `data`. `disk` is an index into the guest's disks. */
  writeDisk(disk: number, offset: number, data: Uint8Array): void;
  zeroDisk(disk: number, offset: number, bytes: number): void;
  /** Later writes belong to this epoch of the session; all writes of earlier epochs have been reported. */
  beginEpoch(epoch: number): void;
}
