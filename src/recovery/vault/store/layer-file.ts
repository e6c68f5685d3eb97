/**
 * The qcow2 files that hold the points of a disk, each over the one that it names as its backing file.
 *
 * A new layer is a sparse copy of an empty one, with its own size and backing file written into the header
 * (https://www.qemu.org/docs/master/interop/qcow2.html). That takes a millisecond where `qemu-img create` takes fifty, and an
 * encrypted one would take seconds, because LUKS benchmarks the CPU first. So the layers of a store share a LUKS master
 * key until the empty one is replaced.
 *
 * All names of a chain are of one length. A merge that gives a layer another backing file changes a few digits within one sector,
 * which is atomic even in a power loss.
 */
import { execFile } from "node:child_process";
import { open, readFile, rename } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import { type DiskPart, joinParts, splitParts } from "./disk-parts.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

export type LayerHeader = { readonly bytes: number; readonly backing: string | null };

/** The id of the secret with the store's key, wherever QEMU's programs open a layer. */
export const KEY_ID = "twinrun-vault";

/** The number of a chain has more than four digits once a guest has had 10,000 disks. */
const LAYER_NAME = /(\d{4,})-(\d{10})[.]qcow2/;
const MAGIC = 0x514649fb;
const HEADER_BYTES = 32;
const BACKING_LENGTH_MAX = 1023;
const FEATURES_AT = 79;
const CORRUPT_FEATURE = 1 << 1;
const EMPTY_BLOCK = Buffer.alloc(4096);
export const EMPTY_FILE = "empty.qcow2";
/** The smallest size of the empty layer. Its table of clusters takes 64 KiB to cover disks of this size. */
const EMPTY_BYTES_MIN = 2 ** 41;
/**
 * For an encrypted image qemu-img benchmarks key derivation. Before QEMU 9.2.1 it fails with this message if its first
 * sample ended before the kernel counted any CPU time, which happens by chance on a fast CPU.
 */
const TIMING_FAILURE = "Unable to get accurate CPU usage";
const TIMING_TRIES = 30;

export const layerFile = (chain: number, number: number): string =>
  `${String(chain).padStart(4, "0")}-${String(number).padStart(10, "0")}.qcow2`;

/** Undefined for a file that is not a layer. */
export function parseLayerFile(file: string): { readonly chain: number; readonly number: number } | undefined {
  const found = LAYER_NAME.exec(file);
  return found?.[0] === file ? { chain: Number(found[1]), number: Number(found[2]) } : undefined;
}

/**
 * Returns the backing name for the header of a layer over `file`. QEMU opens an encrypted backing file by itself only
 * if that name gives the key's id.
 */
export function formatBackingName(file: string, isEncrypted: boolean): string {
  const encrypt = { format: "luks", "key-secret": KEY_ID };
  return isEncrypted
    ? `json:${JSON.stringify({ driver: "qcow2", encrypt, file: { driver: "file", filename: file } })}`
    : file;
}

/** The arguments that pass the key to QEMU's tools. Commas are escaped. */
export const listKeyOptions = (keyFile: string | undefined): readonly string[] =>
  keyFile === undefined ? [] : ["--object", `secret,id=${KEY_ID},file=${keyFile.replaceAll(",", ",,")}`];

/** Resolves with undefined if the file is not a qcow2 image, as after a loss of power. */
export async function readLayerHeader(path: string): Promise<LayerHeader | undefined> {
  const file = await open(path, "r");
  try {
    const header = Buffer.alloc(HEADER_BYTES);
    await file.read(header, 0, HEADER_BYTES, 0);
    const nameAt = Number(header.readBigUInt64BE(8));
    const nameLength = header.readUInt32BE(16);
    if (header.readUInt32BE(0) !== MAGIC || nameLength > BACKING_LENGTH_MAX) {
      return undefined;
    }
    const name = Buffer.alloc(nameLength);
    await file.read(name, 0, nameLength, nameAt);
    const backing = LAYER_NAME.exec(name.toString("utf8"))?.[0] ?? null;
    return { bytes: Number(header.readBigUInt64BE(24)), backing };
  } finally {
    await file.close();
  }
}

/**
 * A layer that QEMU writes without syncs may be inconsistent after a crash. It carries qcow2's "corrupt" bit meanwhile, so QEMU
 * refuses to open it for writing again, and every release of the vault discards it. Set the mark after QEMU has opened the layer.
 */
export async function markVolatile(path: string, isVolatile: boolean): Promise<void> {
  const file = await open(path, "r+");
  try {
    if (!isVolatile) {
      await file.datasync();
    }
    const { buffer } = await file.read(Buffer.alloc(1), 0, 1, FEATURES_AT);
    const features = (buffer.readUInt8(0) & ~CORRUPT_FEATURE) | (isVolatile ? CORRUPT_FEATURE : 0);
    await file.write(Buffer.of(features), 0, 1, FEATURES_AT);
    await file.datasync();
  } finally {
    await file.close();
  }
}

/** A file without its blocks of zeros. */
type SparseFile = {
  readonly bytes: number;
  readonly runs: readonly { readonly offset: number; readonly data: Buffer }[];
};

async function readSparse(path: string): Promise<SparseFile> {
  const all = await readFile(path);
  const slice = ({ offset, bytes }: DiskPart): Buffer => all.subarray(offset, offset + bytes);
  const blocks = [...splitParts({ offset: 0, bytes: all.length }, EMPTY_BLOCK.length)];
  const filled = joinParts(blocks.filter((block) => !slice(block).equals(EMPTY_BLOCK)));
  return { bytes: all.length, runs: filled.map((run) => ({ offset: run.offset, data: Buffer.from(slice(run)) })) };
}

export type EmptyLayer = {
  readonly bytes: number;
  /** The backing name from {@link formatBackingName}; null for the first layer of a disk. */
  readonly backing: string | null;
};

/** Creates new layers of one store. */
export class LayerFactory {
  readonly #directory: string;
  readonly #keyFile: string | undefined;
  #emptyBytes = 0;
  #empty: SparseFile | undefined;

  constructor(directory: string, keyFile: string | undefined) {
    this.#directory = directory;
    this.#keyFile = keyFile;
  }

  /** Creates an empty layer at `path`, overwriting any file that is there. */
  async create(path: string, { bytes, backing }: EmptyLayer): Promise<void> {
    await this.#ensureTemplate(bytes);
    const empty = (this.#empty ??= await readSparse(join(this.#directory, EMPTY_FILE)));
    const name = Buffer.from(backing ?? "", "utf8");
    if (name.length > BACKING_LENGTH_MAX) {
      throw new VaultStoreFailure("StoreOptions", `the path of the store is too long for an image over it: ${backing}`);
    }
    const file = await open(path, "w+", 0o644);
    try {
      await file.truncate(empty.bytes);
      // The header comes last, so that an incomplete file is not mistaken for a layer.
      for (const { offset, data } of empty.runs.toReversed()) {
        for (let done = 0; done < data.length;) {
          done += (await file.write(data, done, data.length - done, offset + done)).bytesWritten;
        }
      }
      const header = Buffer.alloc(HEADER_BYTES);
      await file.read(header, 0, HEADER_BYTES, 0);
      await file.write(name, 0, name.length, Number(header.readBigUInt64BE(8)));
      if (backing === null) {
        header.writeBigUInt64BE(0n, 8);
      }
      header.writeUInt32BE(name.length, 16);
      header.writeBigUInt64BE(BigInt(bytes), 24);
      await file.write(header, 0, HEADER_BYTES, 0);
    } finally {
      await file.close();
    }
  }

  async #ensureTemplate(bytes: number): Promise<void> {
    const path = join(this.#directory, EMPTY_FILE);
    if (this.#emptyBytes === 0) {
      this.#emptyBytes = (await readLayerHeader(path).catch(() => undefined))?.bytes ?? 0;
    }
    if (this.#emptyBytes >= bytes) {
      return;
    }
    const emptyBytes = Math.max(EMPTY_BYTES_MIN, 2 ** Math.ceil(Math.log2(bytes)));
    const isEncrypted = this.#keyFile !== undefined;
    // The key is not a guessable password, so it needs no slow derivation.
    const encryption = isEncrypted ? `,encrypt.format=luks,encrypt.key-secret=${KEY_ID},encrypt.iter-time=10` : "";
    const backing = ["-u", "-F", "qcow2", "-b", formatBackingName(layerFile(0, 0), isEncrypted)];
    const options = ["-o", `extended_l2=on${encryption}`];
    await runLayerTool("could not create an empty layer", [
      "create",
      "-q",
      "-f",
      "qcow2",
      ...listKeyOptions(this.#keyFile),
      ...backing,
      ...options,
      `${path}.new`,
      String(emptyBytes),
    ]);
    await syncPath(`${path}.new`); // Every layer is a copy of this file, so it has to survive a loss of power.
    await rename(`${path}.new`, path);
    await syncPath(this.#directory);
    this.#emptyBytes = emptyBytes;
    this.#empty = undefined;
  }
}

/** `failed` follows "qemu-img" in the error message, such as "could not create an empty layer". */
export async function runLayerTool(failed: string, args: readonly string[], triesLeft = TIMING_TRIES): Promise<void> {
  try {
    await promisify(execFile)("qemu-img", args);
  } catch (error) {
    if (triesLeft > 1 && String(error).includes(TIMING_FAILURE)) {
      await runLayerTool(failed, args, triesLeft - 1);
      return;
    }
    const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
    const remedy = isMissing ? "install it (Debian: qemu-utils)" : "check the volume's free space and permissions";
    throw new VaultStoreFailure("StoreBroken", `qemu-img ${failed}: ${String(error)}; ${remedy}`, error);
  }
}
