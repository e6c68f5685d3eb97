/**
 * A FIFO that blocks its writer until the reader drains it.
 *
 * The pipe's capacity is smaller than the writer's data, so the writer cannot finish on its own. `opened` resolves when
 * a writer has opened the FIFO.
 *
 * A pipe exists only while its FIFO is open, so a non-blocking reader stays open all the time. It also makes the
 * writer's open return immediately: the writer waits only for buffer space.
 *
 * The FIFO is reopened only through that reader's descriptor. Its path may be in a pod, which can replace the file, and
 * which disappears with QEMU.
 */
import { execFile } from "node:child_process";
import { closeSync, constants, fchmodSync, fstatSync, open, openSync, readSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { promisify } from "node:util";
import { assert } from "../../lib/assert.ts";
import { Failure, hasErrorCode } from "../../lib/failure.ts";
import { removeEntry } from "../linux/pinned-files.ts";
import { pinEntry } from "../linux/pinned-path.ts";
import { check, resizePipe, waitUntilReadable } from "../memory/libc.ts";
import { firstWithin } from "../telemetry/sleep.ts";

export type BlockingPipeFailureDetail =
  | { readonly code: "FifoUnusable"; readonly path: string }
  | { readonly code: "WriterTooSlow"; readonly afterMs: number };
export class BlockingPipeFailure extends Failure<BlockingPipeFailureDetail> {}

const CAPACITY_BYTES_MIN = 4096;
/** The default of fs.pipe-max-size. */
const CAPACITY_BYTES_MAX = 1024 * 1024;
/** The longest that draining may block the event loop. A slower writer is polled with timers. */
const SYNCHRONOUS_WAIT_MS = 20;
const WAKE_RETRY_MS = 5;

const READ_FLAGS = constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW;

const run = promisify(execFile);

export class BlockingPipe {
  readonly path: string;
  readonly #readerFd: number;
  /** Empty once the pipe is closed, because the descriptor may be reused. */
  #readerPath: string;
  /** Receives the bytes that do not fit into the target of a drain. */
  readonly #overflow = Buffer.alloc(64 * 1024);
  #capacityBytes: number;

  private constructor(path: string, readerFd: number) {
    this.path = path;
    this.#readerFd = readerFd;
    this.#readerPath = `/proc/self/fd/${readerFd}`;
    this.#capacityBytes = check(resizePipe(readerFd, CAPACITY_BYTES_MIN), "fcntl", "the new FIFO must be empty");
  }

  /** Creates a new FIFO. A `mode` such as 0o660 allows a writer that runs as another user. */
  static async create(path: string, mode: number): Promise<BlockingPipe> {
    removeEntry(path);
    try {
      const readerFd = await pinEntry(path).useUntilSettled((entry) => createFifo(entry, mode));
      return new BlockingPipe(path, readerFd);
    } catch (error) {
      const remedy = "the directory must exist, be writable and on a file system that supports FIFOs";
      throw new BlockingPipeFailure({ code: "FifoUnusable", path }, `no FIFO at ${path}: ${remedy}`, { cause: error });
    }
  }

  /**
   * Gives the drained pipe the largest capacity that does not exceed `bytes`, but at least one page. Returns the
   * capacity, which stays as it was if the kernel refuses.
   */
  limitCapacity(bytes: number): number {
    assert(this.#readerPath !== "", "resize of a closed pipe");
    const limit = Math.min(Math.max(bytes, CAPACITY_BYTES_MIN), CAPACITY_BYTES_MAX);
    const desired = 2 ** Math.floor(Math.log2(limit));
    if (desired !== this.#capacityBytes) {
      const granted = resizePipe(this.#readerFd, desired);
      this.#capacityBytes = granted > 0 ? granted : this.#capacityBytes;
    }
    return this.#capacityBytes;
  }

  /** Resolves when a writer has opened the FIFO, or when `wake` was called. Takes a thread of libuv's pool meanwhile. */
  opened(): Promise<void> {
    return new Promise((resolve, reject) => {
      open(this.#readerPath, constants.O_RDONLY, (error, reader) => {
        if (error !== null) {
          reject(error);
          return;
        }
        closeSync(reader);
        resolve();
      });
    });
  }

  /** Cancels a wait for `opened`. Repeats, because the open may still be queued in libuv's pool. */
  async wake(opened: Promise<void>): Promise<void> {
    const timer = setInterval(() => this.wakeOnce(), WAKE_RETRY_MS);
    this.wakeOnce();
    try {
      await opened;
    } finally {
      clearInterval(timer);
    }
  }

  wakeOnce(): void {
    try {
      closeSync(openSync(this.#readerPath, constants.O_WRONLY | constants.O_NONBLOCK));
    } catch {
      // The pipe is closed, so nobody waits any more.
    }
  }

  /**
   * Reads until the writer closes, and returns the total size; `target` receives the bytes that fit. Briefly blocks the
   * event loop on purpose, because yielding costs more than the whole read while the VM is paused.
   */
  async drain(target: Buffer, timeoutMs: number): Promise<number> {
    const startedAtMs = performance.now();
    let bytes = 0;
    for (;;) {
      const waitedMs = performance.now() - startedAtMs;
      if (waitedMs < SYNCHRONOUS_WAIT_MS) {
        // Before the read, because a read that finds nothing costs an exception.
        waitUntilReadable(this.#readerFd, Math.ceil(SYNCHRONOUS_WAIT_MS - waitedMs));
      }
      const size = this.#read(target, bytes);
      if (size === 0) {
        return bytes;
      }
      if (size > 0) {
        bytes += size;
        continue;
      }
      if (waitedMs >= timeoutMs) {
        throw new BlockingPipeFailure(
          { code: "WriterTooSlow", afterMs: timeoutMs },
          `the writer of ${this.path} did not end within ${timeoutMs} ms; is its process stopped or the host overloaded?`,
        );
      }
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  }

  close(): void {
    this.#readerPath = "";
    closeSync(this.#readerFd);
    removeEntry(this.path);
  }

  /** Returns the bytes read: 0 at the end of the file, -1 if the read would block. */
  #read(target: Buffer, at: number): number {
    return at < target.length
      ? readNonBlocking(this.#readerFd, target, at, target.length - at)
      : readNonBlocking(this.#readerFd, this.#overflow, 0, this.#overflow.length);
  }
}

/**
 * Unblocks a writer that opens a dead process's FIFO, until `answer` shows that the writer is past its open. The open
 * returns and the writes fail. The FIFO stays in place: nothing could unblock a writer that opens it during its removal.
 */
export async function releaseWriterUntil<Answer>(path: string, answer: Promise<Answer>): Promise<Answer> {
  const settled = Promise.allSettled([answer]);
  do {
    openBriefly(path);
  } while ((await firstWithin(WAKE_RETRY_MS, [settled])) === undefined);
  return answer;
}

function openBriefly(path: string): void {
  try {
    closeSync(pinEntry(path).use((entry) => openSync(entry, READ_FLAGS)));
  } catch {
    // Usually there is no FIFO. Otherwise the missing answer reports the blocked writer.
  }
}

/** Returns a reader of the new FIFO. */
async function createFifo(entry: string, mode: number): Promise<number> {
  // Not `mkfifo -m`, which sets the mode by name afterwards. The child has none of our descriptors, so it uses our /proc entry.
  await run("mkfifo", [entry.replace(/^\/proc\/self\//, `/proc/${process.pid}/`)]);
  const reader = openSync(entry, READ_FLAGS);
  try {
    if (!fstatSync(reader).isFIFO()) {
      throw new Error(`${entry} was replaced`);
    }
    fchmodSync(reader, mode);
    return reader;
  } catch (error) {
    closeSync(reader);
    throw error;
  }
}

function readNonBlocking(descriptor: number, target: Buffer, at: number, size: number): number {
  try {
    return readSync(descriptor, target, at, size, null);
  } catch (error) {
    if (hasErrorCode(error, "EAGAIN")) {
      return -1;
    }
    throw error;
  }
}
