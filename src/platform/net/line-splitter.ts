/** Line splitter for byte streams, such as JSON lines on a socket. Unlike node:readline, it lets the caller limit a line's size. */
const NEWLINE = 0x0a;

export class LineSplitter {
  #pending: Buffer[] = [];
  #pendingBytes = 0;

  /** The size of {@link pending}. Check it after each chunk from an untrusted peer. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** The bytes after the last yielded line. */
  get pending(): Buffer {
    return Buffer.concat(this.#pending);
  }

  /**
   * Yields the lines that end in `chunk`, without their newline. Only a line that spans chunks is copied. A caller that stops
   * iterating finds the remainder in {@link pending}, and must not split further chunks.
   */
  *split(chunk: Buffer): Generator<Buffer, void> {
    let start = 0;
    try {
      for (let end = chunk.indexOf(NEWLINE); end >= 0; end = chunk.indexOf(NEWLINE, start)) {
        const line = this.#complete(chunk.subarray(start, end));
        start = end + 1;
        yield line;
      }
    } finally {
      if (start < chunk.length) {
        this.#pending.push(chunk.subarray(start));
        this.#pendingBytes += chunk.length - start;
      }
    }
  }

  #complete(tail: Buffer): Buffer {
    if (this.#pendingBytes === 0) {
      return tail;
    }
    const line = Buffer.concat([...this.#pending, tail]);
    this.#pending = [];
    this.#pendingBytes = 0;
    return line;
  }
}
