/**
 * Downloads a guest's disk at a recovery point from the vault into a file.
 *
 * Until it is complete the file is named `FILE.part`, and `FILE.position` records the progress, so a restarted pod
 * resumes there. Zeros are not written, so the file stays sparse.
 */
import { readFile, rename, rm, stat, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { zstdDecompress } from "node:zlib";
import { backOff } from "../../lib/backoff.ts";
import { Failure } from "../../lib/failure.ts";
import { replaceFile, syncPath } from "../../platform/linux/atomic-file.ts";
import { type DiskFrame, type PointPart, type VaultReader, VaultReadFailure } from "./vault-reader.ts";
import { RawVolume } from "../../platform/linux/raw-volume.ts";

/** A session with the vault. */
export interface PointSource {
  read(part: PointPart): AsyncIterable<DiskFrame>;
  readDifference: VaultReader["readDifference"];
  readHashes: VaultReader["readHashes"];
  close(): void;
}

export type PointFillOptions = {
  /** The file appears at this path once it is complete. */
  readonly path: string;
  readonly disk: Omit<PointPart, "offset">;
  readonly connect: () => Promise<PointSource>;
  /** Called after each part. */
  readonly onProgress: (filledBytes: number) => void;
  /** Called for each error that is retried. */
  readonly onError: (error: Error) => void;
  readonly partBytes?: number | undefined;
  readonly retryDelayMs?: number | undefined;
};

export class FillFailure extends Failure<{ readonly code: "VolumeTooSmall" | "VaultGone" }> {}

/** The size of one request, and so the most that is repeated after an interruption. */
const PART_BYTES = 64 * 2 ** 20;
export const FILL_RETRY_MS = 1_000;
export const FILL_RETRY_MS_MAX = 30_000;
/** Consecutive attempts without progress before the download fails. */
const ATTEMPTS_MAX = 10;
const decompress = promisify(zstdDecompress);

export async function fillFromPoint(options: PointFillOptions): Promise<void> {
  const { path, disk } = options;
  if (await stat(path).then(Boolean, () => false)) {
    return;
  }
  const position = new Position(`${path}.position`, disk);
  const hasPart = await stat(`${path}.part`).then(
    ({ size }) => size === disk.bytes,
    () => false,
  );
  const from = hasPart ? await position.read() : 0;
  if (from === 0) {
    // Remove the position first: a stale one would be applied to the new file.
    await rm(position.path, { force: true });
    await syncPath(dirname(path));
    await rm(`${path}.part`, { force: true });
  }
  await assertFreeSpace(path, disk.bytes, from);
  const volume = await RawVolume.open(`${path}.part`, "write", disk.bytes);
  try {
    await copyParts(options, { volume, position, from });
    await volume.flush();
  } finally {
    await volume.close();
  }
  await rename(`${path}.part`, path);
  await rm(position.path, { force: true });
  await syncPath(dirname(path));
}

/** A disk that would not fit in the end is refused at once. */
async function assertFreeSpace(path: string, bytes: number, filledBytes: number): Promise<void> {
  const { bavail, blocks, bsize } = await statfs(dirname(path));
  if (blocks * bsize < bytes || (filledBytes === 0 && bavail * bsize < bytes)) {
    throw tooSmall(bytes, bavail * bsize);
  }
}

const tooSmall = (bytes: number, freeBytes: number): FillFailure =>
  new FillFailure(
    { code: "VolumeTooSmall" },
    `the disk has ${bytes} bytes, and the volume has space for ${freeBytes}: use a storage class whose volumes are as large as ` +
      "requested (spec.storage.first.storageClassName)",
  );

type CopyState = { readonly volume: RawVolume; readonly position: Position; readonly from: number };

async function copyParts(options: PointFillOptions, { volume, position, from }: CopyState): Promise<void> {
  const { disk, connect, onProgress, onError, partBytes = PART_BYTES, retryDelayMs = FILL_RETRY_MS } = options;
  let [at, failures] = [from, 0];
  let source: PointSource | undefined;
  onProgress(at);
  while (at < disk.bytes) {
    try {
      source ??= await connect();
      const bytes = Math.min(partBytes, disk.bytes - at);
      for await (const frame of source.read({ ...disk, offset: at, bytes })) {
        await writeFrame(volume, frame);
      }
      await volume.flush();
      at += bytes;
      failures = 0;
      await position.write(at);
      onProgress(at);
    } catch (error) {
      source?.close();
      source = undefined;
      failures += 1;
      assertTransient(error, { bytes: disk.bytes, failures });
      onError(error as Error);
      await sleep(backOff({ firstMs: retryDelayMs, maxMs: FILL_RETRY_MS_MAX }, failures - 1));
    }
  }
  source?.close();
}

/** Throws if a retry would not help. */
export function assertTransient(
  error: unknown,
  { bytes, failures }: { readonly bytes: number; readonly failures: number },
): void {
  const { code } = error as NodeJS.ErrnoException;
  if (code === "ENOSPC" || code === "EDQUOT" || code === "EFBIG") {
    throw tooSmall(bytes, 0);
  }
  const isRefused =
    error instanceof VaultReadFailure && ["NotFound", "NotAllowed", "BadRequest"].includes(error.detail.code);
  if (isRefused || !(error instanceof Failure)) {
    throw error;
  }
  if (failures >= ATTEMPTS_MAX) {
    throw new FillFailure({ code: "VaultGone" }, `${error.message} (${failures} attempts)`, { cause: error });
  }
}

export async function writeFrame(volume: Pick<RawVolume, "write">, frame: DiskFrame): Promise<void> {
  if (frame.tag === "zeros") {
    return;
  }
  const { isCompressed, rawBytes, data, runs } = frame;
  const content = isCompressed ? await decompress(data, { maxOutputLength: rawBytes }).catch(throwCorrupt) : data;
  if (content.length !== rawBytes) {
    throwCorrupt();
  }
  let from = 0;
  for (const { offset, bytes } of runs) {
    await volume.write(offset, content.subarray(from, from + bytes));
    from += bytes;
  }
}

function throwCorrupt(cause?: unknown): never {
  const message =
    "blocks from the vault do not decompress to their declared size: the vault runs another version or is damaged";
  throw new VaultReadFailure({ code: "Unexpected" }, message, { cause });
}

/** The saved download progress of a file, and the point that it belongs to. */
class Position {
  readonly path: string;
  readonly #disk: PointFillOptions["disk"];

  constructor(path: string, disk: PointFillOptions["disk"]) {
    this.path = path;
    this.#disk = disk;
  }

  /** 0 for a file of another point. */
  async read(): Promise<number> {
    try {
      const { filledBytes, ...disk } = JSON.parse(await readFile(this.path, "utf8")) as {
        readonly filledBytes: number;
      };
      return JSON.stringify(disk) === this.#serializeDisk() && Number.isSafeInteger(filledBytes) ? filledBytes : 0;
    } catch {
      return 0;
    }
  }

  async write(filledBytes: number): Promise<void> {
    const text = JSON.stringify({ ...(JSON.parse(this.#serializeDisk()) as object), filledBytes });
    await replaceFile(this.path, text, { mode: 0o666, flush: true });
  }

  #serializeDisk(): string {
    const { guest, point, disk, bytes } = this.#disk;
    return JSON.stringify({ guest, point, disk, bytes });
  }
}
