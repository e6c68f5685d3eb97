/**
 * Write log: the guest's writes as frames (replication/core/frames.ts), in one file for each segment that a courier is
 * to send.
 *
 * The guest never waits for the log. Unwritten frames are buffered in memory up to a limit. A full, slow or failed disk
 * aborts the current segment's log, and the segment is then copied from the guest's disks by its dirty bitmap. At most one
 * request to the log's disk is in flight, so a hung disk blocks only one thread.
 */
import { randomBytes } from "node:crypto";
import { type FileHandle, mkdir, open, readdir, rm, rmdir, statfs } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { FrameParts } from "../../core/frames.ts";
import type { SourceSegment } from "../../core/journal/source-port.ts";
import type { Log } from "../../../platform/telemetry/log.ts";

export type WriteLogLimits = {
  /** The limit for all unsent logs of a guest together. */
  readonly bytesMax: number;
  /** The share of the volume's free space that they may take. */
  readonly shareMax: number;
  /** The limit of frames buffered in memory. */
  readonly waitingBytesMax: number;
  /** Time for which the end of a segment waits for pending writes before the log is aborted. */
  readonly timeoutMs: number;
};

export const WRITE_LOG_LIMITS: WriteLogLimits = {
  bytesMax: 1024 * 1024 * 1024,
  shareMax: 0.1,
  waitingBytesMax: 32 * 1024 * 1024,
  timeoutMs: 5_000,
};

/** The most buffers that one system call takes. */
const PARTS_MAX = 1024;
const BATCH_BYTES_MAX = 4 * 1024 * 1024;

/**
 * Removes the logs that engines have left in a guest's directory, and nothing else. On a standalone host a user chooses its parent,
 * so the VM's disks may be there too. What cannot be removed only takes space, until the next attempt.
 */
export async function removeWriteLogs(directory: string): Promise<void> {
  const list = async (parent: string, pattern: RegExp): Promise<readonly string[]> =>
    (await readdir(parent).catch(() => [])).filter((name) => pattern.test(name)).map((name) => join(parent, name));
  for (const instance of await list(directory, /^[0-9a-f]{8}$/)) {
    await Promise.allSettled((await list(instance, /^\d+\.log$/)).map((path) => rm(path)));
    await rmdir(instance).catch(() => undefined);
  }
  await rmdir(directory).catch(() => undefined);
}

export class WriteLog {
  readonly limits: WriteLogLimits;
  /** A directory of this instance alone, because its successor may start before its files are removed. */
  readonly #directory: string;
  readonly #log: Log;
  readonly #requests = new SerialQueue();
  #bytesMax: number;
  /** Sequence number for the names of log files. */
  #count = 0;
  /** The size of all existing log files. */
  #bytes = 0;

  /** `directory` has the logs of this guest alone: those of earlier engines are removed. */
  constructor(directory: string, log: Log, limits: WriteLogLimits = WRITE_LOG_LIMITS) {
    this.#directory = join(directory, randomBytes(4).toString("hex"));
    this.#log = log;
    this.limits = limits;
    this.#bytesMax = limits.bytesMax;
    void this.request(async () => {
      await removeWriteLogs(directory);
      await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    });
  }

  /** Begins the log of a segment. */
  begin(): SegmentLog {
    void this.request(async () => {
      const { bavail, bsize } = await statfs(this.#directory);
      const { bytesMax, shareMax } = this.limits;
      this.#bytesMax = Math.min(bytesMax, (bavail * bsize + this.#bytes) * shareMax);
    });
    this.#count += 1;
    return new SegmentLog(join(this.#directory, `${this.#count}.log`), this);
  }

  /** Runs file operations one after the other. Resolves with undefined if this one failed. */
  request<Result>(work: () => Promise<Result>): Promise<Result | undefined> {
    return this.#requests.run(work).catch((error: unknown) => {
      this.#log.warn({ error, directory: this.#directory }, "the disk for the logs of recovery points failed");
      return undefined;
    });
  }

  /** The capacity of all logs together. */
  get bytesMax(): number {
    return this.#bytesMax;
  }

  /** Counts `bytes` against the capacity, or releases them if negative. Returns false if the limit is exceeded. */
  reserve(bytes: number): boolean {
    this.#bytes += bytes;
    return this.#bytes <= this.#bytesMax;
  }

  reportAborted(why: string): void {
    this.#log.warn({ why }, "the write log for recovery points was aborted: blocks are copied from the disks instead");
  }

  /** Resolves when its files are gone. */
  async close(): Promise<void> {
    await this.request(() => rm(this.#directory, { recursive: true, force: true }));
  }
}

/** The log of one segment. */
export class SegmentLog {
  readonly #path: string;
  readonly #parent: WriteLog;
  #file: FileHandle | undefined;
  #buffered: Uint8Array[] = [];
  #bufferedBytes = 0;
  #bytes = 0;
  #writing: Promise<void> | undefined;
  #isAborted = false;

  constructor(path: string, parent: WriteLog) {
    this.#path = path;
    this.#parent = parent;
  }

  /** True if the log was aborted, so that the segment has to be copied from the disks. */
  get isAborted(): boolean {
    return this.#isAborted;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The parts must not change any more. */
  write(parts: FrameParts): void {
    if (this.#isAborted) {
      return;
    }
    const bytes = parts.reduce((sum, part) => sum + part.byteLength, 0);
    this.#buffered.push(...parts);
    this.#bufferedBytes += bytes;
    this.#bytes += bytes;
    if (!this.#parent.reserve(bytes)) {
      this.#abort("it is at its limit");
    } else if (this.#bufferedBytes > this.#parent.limits.waitingBytesMax) {
      this.#abort("its disk is too slow");
    } else {
      this.#writing ??= this.#writeAll();
    }
  }

  /**
   * Resolves with the file once it is fully written, with null if the log is empty, and with undefined if it was aborted.
   */
  async end(): Promise<SourceSegment["log"] | undefined> {
    if (this.#writing !== undefined) {
      const timeout = new AbortController();
      const late = sleep(this.#parent.limits.timeoutMs, "late", { signal: timeout.signal }).catch(() => undefined);
      if ((await Promise.race([this.#writing, late])) === "late") {
        this.#abort("its disk is too slow");
      }
      timeout.abort();
    }
    return this.#isAborted ? undefined : this.#bytes === 0 ? null : { path: this.#path, bytes: this.#bytes };
  }

  remove(): void {
    this.#isAborted = true;
    this.#buffered = [];
    this.#parent.reserve(-this.#bytes);
    this.#bytes = 0;
    void this.#parent.request(async () => {
      await this.#file?.close();
      this.#file = undefined;
      await rm(this.#path, { force: true });
    });
  }

  #abort(why: string): void {
    if (!this.#isAborted) {
      this.#parent.reportAborted(why);
      this.remove();
    }
  }

  async #writeAll(): Promise<void> {
    for (let batch = this.#takeBatch(); batch.length > 0; batch = this.#takeBatch()) {
      const bytes = batch.reduce((sum, part) => sum + part.byteLength, 0);
      const isWritten = await this.#parent.request(() => this.#append(batch, bytes));
      this.#bufferedBytes -= bytes;
      if (isWritten !== true) {
        this.#abort("its disk failed");
      }
    }
    this.#writing = undefined;
  }

  #takeBatch(): readonly Uint8Array[] {
    let bytes = 0;
    let count = 0;
    for (; count < PARTS_MAX && bytes < BATCH_BYTES_MAX; count += 1) {
      const part = this.#buffered[count];
      if (part === undefined) {
        break;
      }
      bytes += part.byteLength;
    }
    return this.#buffered.splice(0, count);
  }

  async #append(parts: readonly Uint8Array[], bytes: number): Promise<boolean> {
    if (this.#isAborted) {
      return true;
    }
    this.#file ??= await open(this.#path, "w", 0o600);
    const { bytesWritten } = await this.#file.writev(parts);
    if (bytesWritten < bytes) {
      // A short write means that the volume is full, or nearly so; the next one reports the error.
      await this.#file.writeFile(Buffer.concat(parts).subarray(bytesWritten));
    }
    return true;
  }
}
