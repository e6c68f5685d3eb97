/**
 * Persistent changed-block map, for the next engine if this one dies. It has two files in the guest's run directory,
 * which does not survive a host reboot: the bitmap, laid out as a MarksFile, and a header with the disks and the points
 * since which the bitmap is complete.
 *
 * A write is marked before it is applied, and points are removed from the header before their marks are cleared. So
 * whenever this process dies, the bitmap is complete for the listed points.
 */
import { closeSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync } from "../../../platform/linux/atomic-file.ts";
import {
  CHANGED_BLOCKS_HEADER_FILE,
  CHANGED_BLOCKS_MARKS_FILE,
  CHANGED_BLOCKS_VERSION,
  type ChangedBlocksHeader,
} from "../../core/journal/source-port.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { GranuleMap } from "./granule-map.ts";
import type { ChangedBlocks } from "./changed-blocks.ts";

type MarkedDisk = ChangedBlocksHeader["disks"][number];
/** The current writer of the disks. */
export type DiskOwnership = Pick<ChangedBlocksHeader, "writer" | "standby" | "stamps" | "isShutDown">;
type SavedMarks = ChangedBlocksHeader & { readonly written: GranuleMap };

export class ChangedBlocksFile {
  readonly #headerPath: string;
  readonly #marksPath: string;
  readonly #log: Log;
  readonly #disks: readonly MarkedDisk[];
  #ownership: DiskOwnership = { writer: null };
  /** A copy of the marks in the file. */
  #marks: GranuleMap;
  #file: number | undefined;

  private constructor(runDirectory: string, disks: readonly MarkedDisk[], log: Log) {
    this.#headerPath = join(runDirectory, CHANGED_BLOCKS_HEADER_FILE);
    this.#marksPath = join(runDirectory, CHANGED_BLOCKS_MARKS_FILE);
    this.#log = log;
    this.#disks = disks;
    this.#marks = new GranuleMap(disks.map(({ bytes }) => bytes));
  }

  /** `found` has the marks that an earlier engine left for the same disks; undefined if there are no usable ones. */
  static open(
    runDirectory: string,
    disks: readonly MarkedDisk[],
    log: Log,
  ): {
    readonly file: ChangedBlocksFile;
    readonly found: SavedMarks | undefined;
  } {
    const file = new ChangedBlocksFile(runDirectory, disks, log);
    return { file, found: file.#read() };
  }

  #read(): SavedMarks | undefined {
    try {
      const header = JSON.parse(readFileSync(this.#headerPath, "utf8")) as ChangedBlocksHeader;
      const { version, disks } = header;
      const marks = readFileSync(this.#marksPath);
      if ((version as number) !== CHANGED_BLOCKS_VERSION || JSON.stringify(disks) !== JSON.stringify(this.#disks)) {
        return undefined;
      }
      const written = this.#marks.createEmpty();
      written.decode(marks);
      return marks.length === written.byteCount ? { ...header, written } : undefined;
    } catch {
      return undefined; // The files are missing after the host's boot, or if the last engine could not write them.
    }
  }

  /** Rewrites both files from `changedBlocks`. */
  rewrite(changedBlocks: ChangedBlocks, ownership: DiskOwnership): void {
    this.#ownership = ownership;
    this.#tryWrite(() => {
      rmSync(this.#headerPath, { force: true });
      this.#marks = changedBlocks.allMarks();
      this.#close();
      this.#file = openSync(this.#marksPath, "w", 0o600);
      writeSync(this.#file, this.#marks.encode());
      this.#writeHeader(changedBlocks);
    });
  }

  get markedBytes(): number {
    return this.#marks.markedBytes;
  }

  /** To be called before a write is applied. */
  mark(disk: number, offset: number, bytes: number): void {
    if (this.#marks.mark(disk, offset, bytes)) {
      this.#write(this.#marks.chunks(disk, offset, bytes));
    }
  }

  /** Records the new writer of the disks; the marks are unchanged. */
  setOwnership(changedBlocks: ChangedBlocks, ownership: DiskOwnership): void {
    this.#ownership = ownership;
    this.#tryWrite(() => this.#writeHeader(changedBlocks));
  }

  /** Updates the files after the vault has stored a point. */
  update(changedBlocks: ChangedBlocks): void {
    this.#tryWrite(() => this.#writeHeader(changedBlocks));
    const marks = changedBlocks.allMarks();
    this.#write(this.#marks.listChanges(marks));
    this.#marks = marks;
  }

  close(): void {
    this.#close();
  }

  #write(chunks: Iterable<{ readonly at: number; readonly data: Uint8Array }>): void {
    this.#tryWrite(() => {
      for (const { at, data } of chunks) {
        if (this.#file !== undefined) {
          writeSync(this.#file, data, 0, data.length, at);
        }
      }
    });
  }

  #writeHeader({ points }: ChangedBlocks): void {
    if (this.#file !== undefined) {
      const header: ChangedBlocksHeader = {
        version: CHANGED_BLOCKS_VERSION,
        disks: this.#disks,
        points,
        ...this.#ownership,
        standby: this.#ownership.standby ?? null,
      };
      replaceFileSync(this.#headerPath, JSON.stringify(header));
    }
  }

  #close(): void {
    const file = this.#file;
    this.#file = undefined;
    if (file !== undefined) {
      closeSync(file);
    }
  }

  /** Logs a failed write and continues: only the next engine needs the files, so a full run directory must not stop this one. */
  #tryWrite(write: () => void): void {
    try {
      write();
    } catch (error) {
      this.#log.warn(
        { error },
        "cannot save the changed blocks for the next engine: free some space in the run directory",
      );
      rmSync(this.#headerPath, { force: true });
      this.#close();
    }
  }
}

/** Removes the files when points are turned off. Writes are no longer marked then, so the files would become wrong. */
export function removeChangedBlocksFiles(runDirectory: string): void {
  rmSync(join(runDirectory, CHANGED_BLOCKS_HEADER_FILE), { force: true });
  rmSync(join(runDirectory, CHANGED_BLOCKS_MARKS_FILE), { force: true });
}
