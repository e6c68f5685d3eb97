/**
 * Protocol between a guest's engine and its courier: the blocks of the next recovery point, and where to read them.
 *
 * Every point is built the same way: copy the marked blocks, log concurrent writes, and cut the log. The engine logs
 * every guest write, and marks the 64 KiB granules that are neither in the vault nor in a log. A cut ends a segment
 * (`piece` on the wire):
 *
 *   courier -> begin       the id of the vault's latest point, if any
 *   engine  -> begun       the disks; `isKnown`: every write since that point is marked or logged
 *   courier -> cut         the engine ends the segment at the next instant at which its disks are mutually consistent
 *   engine  -> cut         the segment: its log, and the granules that must now be copied from the disks
 *   courier -> offered     the segment's future point id, so that it is known even if the vault's confirmation is lost
 *   courier -> kept        the vault has committed a point at the end of that segment, and the engine discards it
 *
 * A cut may request a file system freeze (freeze.ts). The segment then ends once the freeze has succeeded or failed,
 * and reports the result.
 *
 * If its predecessor left nothing to copy, a segment ends with a complete point: the vault has everything but this log.
 * Otherwise the courier copies the marked granules, which may change concurrently, and cuts again: any change is in the
 * next log.
 *
 * A long copy would overflow that log, so the courier also cuts during the copy, sends the log, and frees it with `logSent`.
 *
 * A segment's files exist until it is committed, or until the third segment after it is cut.
 *
 * Between points the courier compares a slice of the disks with the vault:
 *
 *   courier -> differing   granules whose hashes differ; with `repair` the mismatched ones are marked
 *   engine  -> mismatched  those of them that no write since the latest point explains
 *
 * When the connection closes, everything in uncommitted segments is marked again. If `isKnown` is false, the courier
 * compares hashes with the vault after the first cut, and copies the differences.
 *
 * On a standby, a point can include the guest's memory, which is copied alongside the disks:
 *
 *   courier -> cut {memorySince}   include the memory at the segment's end; the vault has that of point `memorySince`
 *   engine  -> cut {piece.memory}  the pages changed since then, and the QEMU to read them from in the background
 *   courier -> memoryRead          all are read; meanwhile the engine has logged the old content of pages that changed
 *   engine  -> memoryLog           that log, which overrides the pages read. Null if it ran out of space; the next image
 *                                  then starts with fewer pages, because those that were read are in the vault
 *   courier -> memoryKept          the vault has committed that point's memory, or lost all it received since the last one
 *
 * A memory log is a sequence of records: u32 runCount, [u32 firstPage, u32 pageCount] per run, the pages.
 *
 * Transport: JSON lines over a unix socket ({@link SOURCE_SOCKET}) in the guest's run directory, which only root can
 * access. A new connection closes the previous one.
 */

/** The name of the socket in the guest's run directory. */
export const SOURCE_SOCKET = "recovery.sock";
export const SOURCE_PORT_VERSION = 1;

export type LoggedDisk = {
  readonly id: string;
  readonly bytes: number;
  /** The courier reads this file while the guest writes to it. */
  readonly path: string;
};

/** A bitmap file: bit i of byte j is granule 8 j + i. The disks follow in order, each starting at a byte boundary. */
export type MarksFile = { readonly path: string; readonly granuleCounts: readonly number[] };

export type SourceFile = { readonly path: string; readonly bytes: number };

/** A guest's memory at the end of an epoch, in the standby's QEMU. */
export type SourceMemory = {
  /** The pid and the start time together identify that QEMU, even if its pid is used again. */
  readonly pid: number;
  readonly startTime: string;
  /** The blocks are in the order of the guest's pages. */
  readonly ramBlocks: readonly { readonly name: string; readonly bytes: number; readonly address: number }[];
  readonly qemuVersion: string;
  readonly machineType: string;
  /** CPU features that the command line implies and the guest does not have. */
  readonly missingCpuFeatures?: readonly string[] | undefined;
  /** The drive names that devices use; `disk` is null for a drive that is not in the points. */
  readonly drives: readonly { readonly name: string; readonly disk: string | null; readonly bytes: number }[];
  /** False: the changed pages are unknown, so all are marked. */
  readonly isKnown: boolean;
  /** A bit for each page of 4 KiB. */
  readonly marks: MarksFile;
  /** The device state as QEMU has saved it. */
  readonly deviceState: SourceFile;
  /** The capture time by this host's clock; milliseconds since 1970. */
  readonly takenAtMs: number;
};

export type SourceSegment = {
  /** Sequence number, starting at 1. */
  readonly number: number;
  /** The instant at which it ends, by this host's clock; milliseconds since 1970. */
  readonly atMs: number;
  /** The pair's epoch that ended with the segment; 0 if the guest runs without a standby. */
  readonly epoch: number;
  /** diskWrite and diskZero frames (replication/core/frames.ts) in write order; `bytes` is the file's length. */
  readonly log: SourceFile | null;
  /** The granules to copy from the disks; null: none, so the point is complete. */
  readonly marks: MarksFile | null;
  /** The firmware image (lib/firmware-image.ts) at the cut. Absent for a guest with a BIOS and no TPM. */
  readonly firmware?: LoggedDisk | undefined;
  /** Present only if the memory was requested and is available. */
  readonly memory?: SourceMemory | undefined;
  /** Absent unless a freeze was requested. */
  readonly freeze?: FreezeResult | undefined;
  /** Absent unless a group cut was requested. */
  readonly together?: GroupCutResult | undefined;
  /** Set on the final segment of a planned move, after which the guest stays paused here: the move's timestamp. */
  readonly lastOf?: string | undefined;
};

/** The number of guests that were cut simultaneously; null, with a reason, if the guest was cut alone. */
export type GroupCutResult = { readonly groupSize: number | null; readonly why: string };

/** The result of the file system freeze for a cut, with the reason if it failed. */
export type FreezeResult = {
  readonly isFrozen: boolean;
  readonly why: string;
  /** The guest is still freezing. The next cut that requests a freeze continues to wait for it. */
  readonly isPending?: true;
};

export type CutRequest = {
  /** Requests a file system freeze for the cut, with this timeout. */
  readonly frozenWithinMs?: number | undefined;
  /** If the freeze takes longer than that, it may continue over the next cuts until they have waited this long in total. */
  readonly freezeTotalMs?: number | undefined;
  /** Requests a group cut (group-cut.ts), with this timeout for the other guests to become ready. */
  readonly togetherWithinMs?: number | undefined;
};

/**
 * Header of the changed-block state that an engine saves in the run directory for its successor. The bitmap is a
 * separate {@link MarksFile}. A write is marked there before it is applied.
 */
export type ChangedBlocksHeader = {
  readonly version: typeof CHANGED_BLOCKS_VERSION;
  readonly disks: readonly { readonly id: string; readonly bytes: number }[];
  /** Everything that was written since any of these points is marked. */
  readonly points: readonly string[];
  /** The QEMU whose guest writes to the disks, even while no engine is attached; null: only engines write to them. */
  readonly writer: string | null;
  /** The standby's QEMU that has the disks open. Earlier releases omit the field. */
  readonly standby?: string | null | undefined;
  /** Set while the VM is off or paused for another site, when any other process may modify the disks. */
  readonly stamps?: DiskStamps | undefined;
  readonly isShutDown?: boolean | undefined;
};
/** By disk id; see platform/linux/file-stamp.ts. */
export type DiskStamps = Readonly<Record<string, string | null>>;
export const CHANGED_BLOCKS_VERSION = 1;
export const CHANGED_BLOCKS_HEADER_FILE = "recovery-lack.json";
export const CHANGED_BLOCKS_MARKS_FILE = "recovery-lack.marks";

/** The state of the disks at a shutdown. The engine leaves it in the run directory, and a courier removes it once it is sent. */
export type FinalPoint = {
  readonly version: 1;
  readonly uid: string;
  readonly id: string;
  readonly atMs: number;
  readonly term: number;
  readonly disks: readonly LoggedDisk[];
  readonly stamps: DiskStamps;
  readonly firmware?: LoggedDisk | undefined;
  /** All that was written since any of `points`, in the format of a segment's log; null if it could not be saved. */
  readonly log: SourceFile | null;
  readonly points: readonly string[];
};
export const FINAL_FIRMWARE_FILE = "recovery-final.firmware";
export const FINAL_POINT_FILE = "recovery-final.json";

/** Maximum granules in one `differing` message, which must fit on one line. */
export const COMPARED_GRANULES_MAX = 256;

export type ToSource =
  | { readonly tag: "offered"; readonly piece: number; readonly point: string }
  | { readonly tag: "logSent"; readonly piece: number }
  | { readonly tag: "differing"; readonly disk: number; readonly granules: readonly number[]; readonly repair: boolean }
  | { readonly tag: "begin"; readonly version: number; readonly newestPoint: string | null }
  | ({ readonly tag: "cut"; readonly memorySince?: string | null | undefined } & CutRequest)
  | { readonly tag: "memoryRead" }
  | { readonly tag: "memoryKept"; readonly point: string | null }
  /** `point` is the segment's id in the vault from now on. */
  | { readonly tag: "kept"; readonly piece: number; readonly point: string };

export type FromSource =
  | {
      readonly tag: "begun";
      readonly isKnown: boolean;
      readonly disks: readonly LoggedDisk[];
      /** The disk that follows them in the points. Each segment brings its content. */
      readonly firmware?: Omit<LoggedDisk, "path"> | undefined;
      /** The term of the quorum's record: a vault accepts the courier with the highest term. */
      readonly term: number;
    }
  | { readonly tag: "cut"; readonly piece: SourceSegment }
  | { readonly tag: "memoryLog"; readonly log: SourceFile | null }
  | { readonly tag: "mismatched"; readonly granules: readonly number[] }
  /** Sent every second: the current size of the next segment. */
  | {
      readonly tag: "backlog";
      readonly logBytes: number;
      readonly markedBytes: number;
      /** The log has to be cut and sent now, or it may overflow. */
      readonly isLogFilling?: boolean | undefined;
      /** The size of the guest's memory; absent while segments carry no memory. */
      readonly memoryBytes?: number | undefined;
    }
  /** This side no longer sends the points; the engine closes the connection. */
  | { readonly tag: "over"; readonly why: string };
