/**
 * Frame splitter for byte streams in which a header of fixed size gives the length of the payload.
 *
 * Each payload is copied once, into a buffer of its own. The replication stream cannot afford that copy, so it has its own
 * decoder (replication/core/frame-decoder.ts).
 */
export class FrameSplitter<Header extends { readonly length: number }> {
  readonly #decodeHeader: (view: DataView) => Header;
  readonly #headerBuffer: Uint8Array<ArrayBuffer>;
  /** Set while a payload is being received. */
  #header: Header | undefined;
  #buffer: Uint8Array<ArrayBuffer>;
  #filled = 0;
  #failure: unknown;

  /** `decodeHeader` must throw if the length exceeds the protocol's limit, because the payload is allocated right after it. */
  constructor(headerBytes: number, decodeHeader: (view: DataView) => Header) {
    this.#decodeHeader = decodeHeader;
    this.#headerBuffer = new Uint8Array(headerBytes);
    this.#buffer = this.#headerBuffer;
  }

  /** Decodes the frames that end in `chunk`. After an error the frame boundaries are lost, so every later call throws it too. */
  push<Frame>(
    chunk: Uint8Array,
    decode: (payload: Uint8Array<ArrayBuffer>, header: Header) => Frame,
  ): readonly Frame[] {
    if (this.#failure !== undefined) {
      throw this.#failure as Error;
    }
    const frames: Frame[] = [];
    try {
      for (let at = this.#fill(chunk, 0); this.#filled === this.#buffer.length; at = this.#fill(chunk, at)) {
        this.#filled = 0;
        if (this.#header === undefined) {
          this.#header = this.#decodeHeader(new DataView(this.#headerBuffer.buffer));
          this.#buffer = new Uint8Array(this.#header.length);
        } else {
          frames.push(decode(this.#buffer, this.#header));
          this.#header = undefined;
          this.#buffer = this.#headerBuffer;
        }
      }
    } catch (error) {
      this.#failure = error;
      throw error;
    }
    return frames;
  }

  /** Returns the offset of the first byte that was not consumed. */
  #fill(chunk: Uint8Array, at: number): number {
    const part = chunk.subarray(at, at + this.#buffer.length - this.#filled);
    this.#buffer.set(part, this.#filled);
    this.#filled += part.length;
    return at + part.length;
  }
}
