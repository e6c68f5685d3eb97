/**
 * Block-level sync of two disks: compares hashes and sends only the blocks that differ. It can be interrupted and
 * restarted at any time.
 */
import { createHash } from "node:crypto";
import { VOLUME_BLOCK_BYTES } from "../core/volume-frames.ts";

export type BlockStore = {
  readonly bytes: number;
  /** Whether nothing was ever written to it. */
  readonly isEmpty: boolean;
  /** Hashes `count` blocks from `offset` on, or fewer at the end. */
  hash(offset: number, count: number): Promise<readonly Buffer[]>;
  read(offset: number, bytes: number): Promise<Uint8Array>;
  write(offset: number, content: Uint8Array): Promise<void>;
  flush(): Promise<void>;
};

export type BlockSource = Pick<BlockStore, "bytes" | "hash" | "read">;
export type BlockTarget = Omit<BlockStore, "read">;

export type BlockCopy = {
  readonly source: BlockSource;
  /** The target has at least the size of the source. */
  readonly target: BlockTarget;
  readonly signal: AbortSignal;
  readonly onProgress: (progress: CopyProgress) => void;
};

export type CopyProgress = {
  readonly doneBytes: number;
  readonly allBytes: number;
  /** Bytes that were sent because they differed. */
  readonly sentBytes: number;
};

/** How many blocks one request covers, and how many requests are in flight: this limits the memory, and hides the round trip. */
const BATCH_BLOCKS = 8;
const BATCH_BYTES = BATCH_BLOCKS * VOLUME_BLOCK_BYTES;
const BATCHES_IN_FLIGHT = 3;
/** Progress is reported after each batch, and at this interval if a batch takes longer. */
const REPORT_INTERVAL_MS = 2_000;

const hashOf = (content: Uint8Array): Buffer => createHash("sha256").update(content).digest();
const hashZeros = (bytes: number): Buffer => hashOf(Buffer.alloc(bytes));
const ZERO_BLOCK_HASH = hashZeros(VOLUME_BLOCK_BYTES);

/** Resolves with the totals once the target is flushed. */
export async function copyBlocks({ source, target, signal, onProgress }: BlockCopy): Promise<CopyProgress> {
  let [nextAt, doneBytes, sentBytes] = [0, 0, 0];
  const allBytes = source.bytes;
  let reportedAtMs = performance.now();
  const report = (): void => {
    reportedAtMs = performance.now();
    onProgress({ doneBytes, allBytes, sentBytes });
  };
  const countBlock = (bytes: number, isSent: boolean): void => {
    doneBytes += bytes;
    sentBytes += isSent ? bytes : 0;
    if (isSent && performance.now() - reportedAtMs >= REPORT_INTERVAL_MS) {
      report();
    }
  };
  const copyBatches = async (): Promise<void> => {
    while (nextAt < allBytes) {
      signal.throwIfAborted();
      const at = nextAt;
      nextAt += BATCH_BYTES;
      await copyBatch(source, target, at, countBlock);
      report();
    }
  };
  await Promise.all(Array.from({ length: BATCHES_IN_FLIGHT }, copyBatches));
  await target.flush();
  return { doneBytes, allBytes, sentBytes };
}

async function copyBatch(
  source: BlockSource,
  target: BlockTarget,
  batchAt: number,
  onBlock: (bytes: number, isSent: boolean) => void,
): Promise<void> {
  const sourceHashes = await source.hash(batchAt, BATCH_BLOCKS);
  const targetHashes = target.isEmpty ? [] : await target.hash(batchAt, BATCH_BLOCKS);
  for (const [index, hash] of sourceHashes.entries()) {
    const at = batchAt + index * VOLUME_BLOCK_BYTES;
    const bytes = Math.min(VOLUME_BLOCK_BYTES, source.bytes - at);
    const isFullBlock = bytes === VOLUME_BLOCK_BYTES;
    const zeros = isFullBlock ? ZERO_BLOCK_HASH : hashZeros(bytes);
    // If the target's last block is longer than the source's, the hashes are not comparable and the block is sent.
    const targetHash = target.isEmpty
      ? zeros
      : isFullBlock || target.bytes === source.bytes
        ? targetHashes[index]
        : undefined;
    const differs = targetHash?.equals(hash) !== true;
    if (differs) {
      await target.write(at, await source.read(at, bytes));
    }
    onBlock(bytes, differs);
  }
}
