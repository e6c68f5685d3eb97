/**
 * Compares data read from a point's disk with the stored hashes.
 *
 * The hash of a granule is that of the newest point that has one. Layers above that point may have no hashes yet, so a mismatch
 * alone proves nothing: unless they replace the whole granule, it is read again as that point shows it.
 */
import { open } from "node:fs/promises";
import { present } from "../../../lib/assert.ts";
import { NBD_REQUEST_BYTES_MAX } from "../../../platform/qemu/nbd-client.ts";
import { HASH_BYTES } from "../../core/wire/vault-wire.ts";
import { checksumFile, decodeChecksums, findHashes } from "./checksums.ts";
import { clipParts, type DiskPart, listUnits, splitParts, subtractParts } from "./disk-parts.ts";
import { ignoreMissing } from "./durable-files.ts";
import type { LayerClient } from "./layer-client.ts";
import { HASHED_BYTES, hashStoredGranule, hashParts } from "./open-disk.ts";
import type { LayerExport, StoreLayers } from "./store-layers.ts";
import { formatPartProblem, type DiskVersion, type DamageFinding, isUnreadable } from "./verification.ts";

export type CheckedDiskOptions = {
  readonly directory: string;
  readonly layers: StoreLayers;
  /** The disk at each point up to the one that is read, the oldest first. None of them may be merged meanwhile. */
  readonly versions: readonly DiskVersion[];
  readonly client: LayerClient;
  /** The number of files that `client` shows above the point. */
  readonly overlaysCount: number;
  readonly onDamage: (finding: DamageFinding) => Promise<never>;
};

type Expected = { readonly hash: Buffer; readonly version: DiskVersion };
type HashFile = {
  readonly version: DiskVersion;
  readonly path: string;
  /** The last range of the file that was found to have no hashes. */
  hole: { readonly from: number; readonly to: number };
};

/** Hashes are loaded for 256 MiB of the disk at a time. */
const WINDOW_GRANULES = 4_096;
const ZERO_HASH = Buffer.alloc(HASH_BYTES);

export class CheckedDisk {
  readonly #options: CheckedDiskOptions;
  readonly #top: DiskVersion;
  readonly #exports = new Map<DiskVersion, Promise<LayerExport>>();
  readonly #files: readonly HashFile[];
  #window: { readonly number: number; readonly hashes: Promise<ReadonlyMap<number, Expected>> } | undefined;

  constructor(options: CheckedDiskOptions) {
    this.#options = options;
    this.#files = options.versions.map((version) => ({
      version,
      path: checksumFile(options.directory, version.chain, version.point),
      hole: { from: 0, to: 0 },
    }));
    this.#top = present(options.versions.at(-1), "a point's disk has a version");
  }

  async read(offset: number, bytes: number): Promise<Buffer | "zeros"> {
    const [aligned] = clipParts([{ offset, bytes }], { offset: 0, bytes: this.#top.bytes }, HASHED_BYTES);
    const range = present(aligned, "the range is within the disk");
    const data = await this.#readRange(range);
    const mismatches = await this.#listMismatches(range, data);
    for (const [version, list] of Map.groupBy(mismatches, (each) => each.version)) {
      const depth = this.#options.layers.countBetween(version.layer, this.#top.layer) ?? 0;
      const above = await this.#options.client.listAllocated(range, depth + this.#options.overlaysCount);
      for (const mismatch of list.filter(({ part }) => subtractParts([part], above).length > 0)) {
        await this.#recheck(mismatch, mismatch.part);
      }
    }
    return data === "zeros" ? data : data.subarray(offset - range.offset, offset - range.offset + bytes);
  }

  /** The parts that hold data, or should by their hashes: a damaged table may hide data. */
  async listData(range: DiskPart): Promise<readonly DiskPart[]> {
    const parts = [...(await this.#options.client.map.listData(range))];
    for (const window of listUnits(range, WINDOW_GRANULES * HASHED_BYTES)) {
      for (const [granule, { hash }] of await this.#loadWindow(window)) {
        if (!hash.equals(ZERO_HASH)) {
          parts.push({ offset: granule * HASHED_BYTES, bytes: HASHED_BYTES });
        }
      }
    }
    return clipParts(parts, range);
  }

  async close(): Promise<void> {
    const exports = await Promise.allSettled(this.#exports.values());
    this.#exports.clear();
    for (const { value } of exports.filter((each) => each.status === "fulfilled")) {
      await value.end();
    }
  }

  async #readRange(range: DiskPart): Promise<Buffer | "zeros"> {
    const { client, overlaysCount, onDamage } = this.#options;
    if (range.bytes > NBD_REQUEST_BYTES_MAX) {
      const chunks = [...splitParts(range, NBD_REQUEST_BYTES_MAX)].map(async (part) => {
        const data = await this.#readRange(part);
        return data === "zeros" ? Buffer.alloc(part.bytes) : data;
      });
      return Buffer.concat(await Promise.all(chunks));
    }
    return client.read(range.offset, range.bytes).catch((error: unknown) => {
      if (overlaysCount > 0 || !isUnreadable(error)) {
        throw error;
      }
      return onDamage({
        version: this.#top,
        parts: [range],
        problem: formatPartProblem(this.#top, range, "cannot be read"),
      });
    });
  }

  async #listMismatches(
    range: DiskPart,
    data: Buffer | "zeros",
  ): Promise<readonly (Expected & { readonly part: DiskPart })[]> {
    const mismatches: (Expected & { readonly part: DiskPart })[] = [];
    for (const window of listUnits(range, WINDOW_GRANULES * HASHED_BYTES)) {
      const hashes = await this.#loadWindow(window);
      for (const granule of hashes.size === 0 ? [] : listUnits(range, HASHED_BYTES)) {
        const expected = hashes.get(granule);
        const offset = granule * HASHED_BYTES;
        if (expected !== undefined && !expected.hash.equals(hashAt(data, offset - range.offset))) {
          mismatches.push({
            ...expected,
            part: { offset, bytes: Math.min(HASHED_BYTES, expected.version.bytes - offset) },
          });
        }
      }
    }
    return mismatches;
  }

  async #recheck({ version, hash }: Expected, part: DiskPart): Promise<void> {
    const opened = this.#exports.get(version) ?? this.#options.layers.export(version.layer);
    this.#exports.set(version, opened);
    if (!hash.equals(await hashParts((await opened).client, part.offset, part.bytes))) {
      await this.#options.onDamage({
        version,
        parts: [part],
        problem: formatPartProblem(version, part, "do not match their checksum"),
      });
    }
  }

  #loadWindow(number: number): Promise<ReadonlyMap<number, Expected>> {
    if (this.#window?.number !== number) {
      this.#window = { number, hashes: this.#readWindow(number * WINDOW_GRANULES * HASH_BYTES) };
    }
    return this.#window.hashes;
  }

  async #readWindow(position: number): Promise<ReadonlyMap<number, Expected>> {
    const expected = new Map<number, Expected>();
    const end = position + WINDOW_GRANULES * HASH_BYTES;
    for (const file of this.#files.filter(({ hole }) => position < hole.from || end > hole.to)) {
      const { version } = file;
      const slots = await readHashFile(file, position, end);
      for (const { firstGranule, hashes } of decodeChecksums(position, slots)) {
        for (let at = 0; at < hashes.length; at += HASH_BYTES) {
          expected.set(firstGranule + at / HASH_BYTES, { hash: hashes.subarray(at, at + HASH_BYTES), version });
        }
      }
    }
    return expected;
  }
}

const hashAt = (data: Buffer | "zeros", at: number): Buffer =>
  data === "zeros" ? ZERO_HASH : hashStoredGranule(data.subarray(at, at + HASHED_BYTES));

async function readHashFile(hashFile: HashFile, position: number, end: number): Promise<Buffer> {
  const slots = Buffer.alloc(end - position);
  const file = await open(hashFile.path, "r").catch(ignoreMissing);
  try {
    await file?.read(slots, 0, slots.length, position);
    hashFile.hole = file === undefined ? { from: 0, to: Infinity } : { from: end, to: await findHashes(file, end) };
  } finally {
    await file?.close();
  }
  return slots;
}
