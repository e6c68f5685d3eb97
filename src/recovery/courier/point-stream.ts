/**
 * Outgoing data stream of a point: packs batches of about 1 MiB, compresses them if worthwhile, and counts them as the
 * vault does.
 *
 * The vault preserves the order of frames, but not the order within a frame. So data that is added between two calls of
 * {@link PointStream.flush} must not overlap.
 */
import { promisify } from "node:util";
import { constants, zstdCompress } from "node:zlib";
import { encodeBlocks, encodeZeros, vaultBytesOf, type VaultFrameParts } from "../core/wire/vault-wire.ts";
import { type DiskBlocks, type DiskZeros, type PackedRuns, packRuns } from "./block-packing.ts";

export type FrameSink = { readonly send: (parts: VaultFrameParts) => Promise<void> };

/** Counts of the frames with blocks and zeros, which the vault checks at `pointEnd`. */
export type StreamTotals = { readonly frames: number; readonly bytes: number };

const compress = promisify(zstdCompress);
const COMPRESSION = { chunkSize: 256 * 1024, params: { [constants.ZSTD_c_compressionLevel]: 3 } };

const BATCH_BYTES = 1024 * 1024;
const BATCH_PARTS_MAX = 4096;
/** Data that does not compress to less than this share is sent as it is, so that the vault need not unpack it. */
const COMPRESSION_RATIO_MAX = 0.9;
/** After a batch that did not compress, this many are sent without trying. */
const TRY_EVERY_BATCHES = 8;

export class PointStream {
  readonly #sink: FrameSink;
  #blocks: DiskBlocks[] = [];
  #zeros: DiskZeros[] = [];
  #waitingBytes = 0;
  #totals: StreamTotals = { frames: 0, bytes: 0 };
  #batchesUntilTry = 0;

  constructor(sink: FrameSink) {
    this.#sink = sink;
  }

  async addBlocks(blocks: DiskBlocks): Promise<void> {
    this.#blocks.push(blocks);
    this.#waitingBytes += blocks.data.length;
    await this.#flushFull();
  }

  async addZeros(zeros: DiskZeros): Promise<void> {
    this.#zeros.push(zeros);
    await this.#flushFull();
  }

  /** Sends what was added. */
  async flush(): Promise<void> {
    const { blocks, zeros } = packRuns(this.#blocks, this.#zeros);
    this.#blocks = [];
    this.#zeros = [];
    this.#waitingBytes = 0;
    for (const packed of blocks) {
      await this.#send(await this.#encode(packed));
    }
    for (const { disk, runs } of zeros) {
      await this.#send(encodeZeros(disk, runs));
    }
  }

  /** Returns the totals of what was sent since the last call. */
  takeTotals(): StreamTotals {
    const totals = this.#totals;
    this.#totals = { frames: 0, bytes: 0 };
    return totals;
  }

  async #flushFull(): Promise<void> {
    if (this.#waitingBytes >= BATCH_BYTES || this.#blocks.length + this.#zeros.length >= BATCH_PARTS_MAX) {
      await this.flush();
    }
  }

  async #encode({ disk, runs, parts }: PackedRuns): Promise<VaultFrameParts> {
    const data = Buffer.concat(parts);
    if (this.#batchesUntilTry > 0) {
      this.#batchesUntilTry -= 1;
      return encodeBlocks(disk, runs, data);
    }
    const compressed = await compress(data, COMPRESSION);
    if (compressed.length < data.length * COMPRESSION_RATIO_MAX) {
      return encodeBlocks(disk, runs, compressed, data.length);
    }
    this.#batchesUntilTry = TRY_EVERY_BATCHES;
    return encodeBlocks(disk, runs, data);
  }

  async #send(parts: VaultFrameParts): Promise<void> {
    this.#totals = { frames: this.#totals.frames + 1, bytes: this.#totals.bytes + vaultBytesOf(parts) };
    await this.#sink.send(parts);
  }
}
