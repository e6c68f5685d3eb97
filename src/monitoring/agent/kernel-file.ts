/** Small procfs or cgroup file that is polled. It stays open, so each read is one system call. */
import { closeSync, openSync, readSync } from "node:fs";

/** One buffer serves all files, because reading is synchronous. A longer file is truncated. */
const BUFFER = Buffer.allocUnsafe(16 * 1024);

export class KernelFile {
  #fd: number | undefined;

  /** A file that cannot be opened is not an error: it reads as undefined. */
  constructor(path: string) {
    try {
      this.#fd = openSync(path, "r");
    } catch {
      this.#fd = undefined;
    }
  }

  /** Undefined if the file is missing or closed, or if its process or control group is gone. */
  read(): string | undefined {
    try {
      return this.#fd === undefined
        ? undefined
        : BUFFER.toString("latin1", 0, readSync(this.#fd, BUFFER, 0, BUFFER.length, 0));
    } catch {
      return undefined;
    }
  }

  /** Returns the number that the first group of `pattern` matches. */
  readNumber(pattern: RegExp): number | undefined {
    const found = pattern.exec(this.read() ?? "")?.[1];
    return found === undefined ? undefined : Number(found);
  }

  close(): void {
    if (this.#fd !== undefined) {
      closeSync(this.#fd);
      this.#fd = undefined;
    }
  }
}
