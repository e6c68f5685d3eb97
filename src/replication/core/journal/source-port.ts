/**
 * What the engine of a guest and its courier say to one another: which blocks make the next recovery point, and where to read them.
 *
 * One rule makes every point: copy what is marked, log what is written meanwhile; the point is where the log is cut. The engine
 * marks granules of 64 KiB that the vault lacks and that no log holds, and logs every write of the guest. A cut ends a
 * piece:
 *
 *   courier -> begin       what the vault has: the id of its newest point, or none
 *   engine  -> begun       the disks; `isKnown`: all that was written since that point is marked or logged
 *   courier -> cut         the engine ends the piece at the next instant at which its disks are consistent with one another
 *   engine  -> cut         the piece: its log, and what has to be copied from the disks from now on
 *   courier -> offered     the id that the piece is about to get, so that it is known even if the vault's confirmation is lost
 *   courier -> kept        the vault has a whole point at the end of that piece, and the engine forgets all of it
 *
 * A cut may want the guest's file systems frozen (freeze.ts). Then the piece ends once they are, or when it is clear that they will
 * not be, and says which.
 *
 * A piece whose predecessor left nothing to copy ends with a whole point: the vault has everything but this log. After one that did,
 * the courier copies the marked granules, which may change under its hands, and cuts again: whatever changed is in the next log.
 *
 * A long copy would overflow that log, so the courier also cuts during the copy, sends the log, and frees it with `logSent`.
 *
 * The files of a piece are there until it is kept, or the third one after it is cut.
 *
 * Between points the courier compares a slice of the disks with the vault:
 *
 *   courier -> differing   granules whose hashes differ; with `repair` the mismatched ones are marked
 *   engine  -> mismatched  those of them that no write since the newest point explains
 *
 * When the connection ends, everything that was in pieces that nobody kept is marked again. Where `isKnown` is false the courier
 * compares hashes with the vault after the first cut, and copies what differs.
 *
 * The memory of a guest whose QEMU waits here belongs to a point like its disks, and is copied beside them:
 *
 *   courier -> cut {memorySince}   the piece is to have the memory of its end; the vault has that of the point `memorySince`
 *   engine  -> cut {piece.memory}  which pages have changed since, and the QEMU to read them out of, by and by
 *   courier -> memoryRead          all of them are read; meanwhile the engine has logged what they held before they changed
 *   engine  -> memoryLog           that log: what stands in it wins. Without one there was no room for it, and the next image begins
 *                                  with fewer pages, for those that were read are at the vault
 *   courier -> memoryKept          the vault has the memory of that point; or it has lost what it was given since the last one
 *
 * A log of memory is a row of records: u32 runCount, [u32 firstPage, u32 pageCount] a run, the pages.
 *
 * Lines of JSON over a unix socket ({@link SOURCE_SOCKET}) in the guest's run directory, which only root enters. One courier at a
 * time: a new connection ends the one before.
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

/** Granules in a file: bit i of byte j is granule 8 j + i. The disks stand in their order, each from a new byte on. */
export type MarksFile = { readonly path: string; readonly granuleCounts: readonly number[] };

export type SourceFile = { readonly path: string; readonly bytes: number };

/** The memory of a guest at the end of an epoch, as the QEMU that waits for it has it. */
export type SourceMemory = {
  /** The pid and the start time together identify that QEMU, even if its pid is used again. */
  readonly pid: number;
  readonly startTime: string;
  /** The blocks are in the order of the guest's pages. */
  readonly ramBlocks: readonly { readonly name: string; readonly bytes: number; readonly address: number }[];
  readonly qemuVersion: string;
  readonly machineType: string;
  /** What devices call their drives; `disk` is null for one that is not in the points. */
  readonly drives: readonly { readonly name: string; readonly disk: string | null; readonly bytes: number }[];
  /** False: nobody knows which pages the vault lacks, and all are marked. */
  readonly isKnown: boolean;
  /** A bit for each page of 4 KiB. */
  readonly marks: MarksFile;
  /** The device state as QEMU has saved it. */
  readonly deviceState: SourceFile;
  /** When the guest was so, by this host's clock; milliseconds since 1970. */
  readonly takenAtMs: number;
};

export type SourcePiece = {
  /** Counts up by one from 1. */
  readonly number: number;
  /** The instant at which it ends, by this host's clock; milliseconds since 1970. */
  readonly atMs: number;
  /** The epoch of the pair that ended there; 0 where the guest runs alone. */
  readonly epoch: number;
  /** diskWrite and diskZero frames (replication/core/frames.ts) in the order of the guest's writes; `bytes` is the file's length. */
  readonly log: SourceFile | null;
  /** What has to be copied from the disks; null: nothing, and the point is whole. */
  readonly marks: MarksFile | null;
  /** Present only if the memory was asked for and is available. */
  readonly memory?: SourceMemory | undefined;
  /** Absent where nobody wanted the guest frozen for it. */
  readonly freeze?: FreezeResult | undefined;
  /** Absent unless the piece was to be cut together with the pieces of other guests. */
  readonly together?: TogetherResult | undefined;
  /** The guest stands still since then, and goes on nowhere here: the time of the move that it stands still for. */
  readonly lastOf?: string | undefined;
};

/** How many guests of a group were cut at one instant; null, with the reason, if the guest was cut by itself. */
export type TogetherResult = { readonly groupSize: number | null; readonly why: string };

/** Whether the guest's file systems were frozen at a cut, and if not, why. */
export type FreezeResult = { readonly isFrozen: boolean; readonly why: string };

export type CutWish = {
  /**
   * The guest's file systems are to be frozen for the cut, if that succeeds within this time. If absent, they are left
   * as they are.
   */
  readonly frozenWithinMs?: number | undefined;
  /**
   * The guest is to be cut at one instant with the other guests of its group, if they are ready within this time
   * (group-cut.ts).
   */
  readonly togetherWithinMs?: number | undefined;
};

/**
 * What an engine leaves of that in the guest's run directory, for the next one: beside this head a file with marks, laid out as a
 * {@link MarksFile}. A write is marked there before it is applied.
 */
export type ChangedBlocksHeader = {
  readonly version: typeof LACK_VERSION;
  readonly disks: readonly { readonly id: string; readonly bytes: number }[];
  /** Everything that was written since any of these points is marked. */
  readonly points: readonly string[];
  /** The QEMU whose guest writes to the disks, also while no engine looks on; null: only engines write to them. */
  readonly writer: string | null;
  /** The standby's QEMU that has the disks open. Earlier releases omit the field. */
  readonly standby?: string | null | undefined;
  /** Set while no QEMU has the disks, so that any other program may modify them. */
  readonly stamps?: DiskStamps | undefined;
  readonly isShutDown?: boolean | undefined;
};
/** By disk id; see platform/linux/file-stamp.ts. */
export type DiskStamps = Readonly<Record<string, string | null>>;
export const LACK_VERSION = 1;
export const LACK_HEAD_FILE = "recovery-lack.json";
export const LACK_MARKS_FILE = "recovery-lack.marks";

/** The state of the disks at a shutdown. The engine leaves it in the run directory, and a courier removes it once it is sent. */
export type FinalPoint = {
  readonly version: 1;
  readonly uid: string;
  readonly id: string;
  readonly atMs: number;
  readonly term: number;
  readonly disks: readonly LoggedDisk[];
  readonly stamps: DiskStamps;
  /** All that was written since any of `points`, in the format of a piece's log; null if it could not be saved. */
  readonly log: SourceFile | null;
  readonly points: readonly string[];
};
export const FINAL_POINT_FILE = "recovery-final.json";

/** The most granules in one `differing`, which has to fit a line. */
export const COMPARED_GRANULES_MAX = 256;

export type ToSource =
  | { readonly tag: "offered"; readonly piece: number; readonly point: string }
  | { readonly tag: "logSent"; readonly piece: number }
  | { readonly tag: "differing"; readonly disk: number; readonly granules: readonly number[]; readonly repair: boolean }
  | { readonly tag: "begin"; readonly version: number; readonly newestPoint: string | null }
  | ({ readonly tag: "cut"; readonly memorySince?: string | null | undefined } & CutWish)
  | { readonly tag: "memoryRead" }
  | { readonly tag: "memoryKept"; readonly point: string | null }
  /** `point` is the id that the vault knows it by from now on. */
  | { readonly tag: "kept"; readonly piece: number; readonly point: string };

export type FromSource =
  | {
      readonly tag: "begun";
      readonly isKnown: boolean;
      readonly disks: readonly LoggedDisk[];
      /** The term of the quorum's record: a vault listens to the courier with the highest term. */
      readonly term: number;
    }
  | { readonly tag: "cut"; readonly piece: SourcePiece }
  | { readonly tag: "memoryLog"; readonly log: SourceFile | null }
  | { readonly tag: "mismatched"; readonly granules: readonly number[] }
  /** Every second: what would be in the next piece by now. */
  | {
      readonly tag: "backlog";
      readonly logBytes: number;
      readonly markedBytes: number;
      /** The log has to be cut and sent now, or it may overflow. */
      readonly isLogFilling?: boolean | undefined;
      /** The size of the guest's memory; absent while pieces carry no memory. */
      readonly memoryBytes?: number | undefined;
    }
  /** The other side sends the points from now on, or nobody does; the engine ends the connection. */
  | { readonly tag: "over"; readonly why: string };
