/** Metadata of a store: its guest, its encryption, and its current disks. */
import { chmod, mkdir, readdir, readFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { ignoreMissing, writeDurably } from "./durable-files.ts";
import type { StoredDisk } from "./stored-point.ts";
import type { LayerChain } from "./layer-chains.ts";
import { readLayerHeader } from "./layer-file.ts";
import {
  type CurrentDisk,
  STORED_DISKS_MAX,
  encodeStoreFile,
  parseStoreRecord,
  type StoreRecord,
} from "./point-manifest.ts";
import { SECTOR_BYTES } from "../../core/wire/vault-wire.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

const FILE = "store.json";
const KEY_LENGTH_MIN = 32;
/**
 * The maximum total size of a guest's disks, 64 TiB. Every open layer has a table in memory that grows with the size of
 * the disks, and QEMU makes no layer of more than a PiB.
 */
export const GUEST_DISK_BYTES_MAX = 2 ** 46;

export type RecordOptions = {
  readonly guest: string;
  readonly disks?: readonly StoredDisk[] | undefined;
  readonly keyFile?: string | undefined;
};

/** Reads the store's record, or creates it if the directory is new. The key file's path is returned absolute. */
export async function ensureStoreRecord(
  directory: string,
  { guest, disks, keyFile }: RecordOptions,
): Promise<{ readonly record: StoreRecord; readonly keyFile: string | undefined }> {
  await mkdir(join(directory, "layers"), { recursive: true, mode: 0o700 });
  await chmod(directory, 0o700); // The sockets in it do not authenticate their clients.
  const key = keyFile === undefined ? undefined : await checkKeyFile(resolve(keyFile));
  const path = join(directory, FILE);
  const bytes = await readFile(path).catch(ignoreMissing);
  if (bytes === undefined) {
    const record = await createRecord(directory, { guest, disks, keyFile: key });
    return { record, keyFile: key };
  }
  const record = parseStoreRecord(bytes, path);
  if (record.guest !== guest) {
    throw new VaultStoreFailure("StoreOptions", `${directory} has the points of VM ${record.guest}, not of ${guest}`);
  }
  if (record.isEncrypted !== (key !== undefined)) {
    const remedy = record.isEncrypted
      ? "is encrypted; provide the key file that it was created with"
      : "was created without encryption; omit the key file, or move the directory away to create a new, encrypted store";
    throw new VaultStoreFailure("StoreKey", `${directory} ${remedy}`);
  }
  return { record, keyFile: key };
}

/** Undefined if there is no store yet. An unreadable record is reported when the store is opened. */
export async function readStoreEncryption(directory: string): Promise<boolean | undefined> {
  const path = join(directory, FILE);
  return readFile(path)
    .then((bytes) => parseStoreRecord(bytes, path).isEncrypted)
    .catch(() => undefined);
}

export async function writeStoreRecord(directory: string, record: StoreRecord): Promise<void> {
  await writeDurably(join(directory, FILE), encodeStoreFile(record));
}

/**
 * Returns the record for a new set of disks. A disk that has shrunk counts as new, because what was past its end must
 * not come back when it grows.
 */
export function withStoredDisks(record: StoreRecord, disks: readonly StoredDisk[]): StoreRecord {
  checkDisks(disks);
  let { nextChain } = record;
  const next = disks.map(({ id, bytes }): CurrentDisk => {
    const old = record.disks.find((disk) => disk.id === id);
    return { id, bytes, chain: old !== undefined && old.bytes <= bytes ? old.chain : nextChain++ };
  });
  return { ...record, disks: next, nextChain };
}

/**
 * A record of an earlier release may name a size that no layer can have, and then nothing of the store would open. Such a disk
 * gets the size of its uppermost layer. One without a layer holds nothing, and gets the least size until a courier names another.
 */
export async function withValidDiskSizes(
  directory: string,
  record: StoreRecord,
  chains: readonly LayerChain[],
): Promise<StoreRecord> {
  const correct = async (disk: CurrentDisk): Promise<CurrentDisk> => {
    const layers = chains.find(({ chain }) => chain === disk.chain);
    const top = layers?.open ?? layers?.sealed.at(-1);
    const header = top === undefined ? undefined : await readLayerHeader(join(directory, "layers", top));
    return { ...disk, bytes: header?.bytes ?? SECTOR_BYTES };
  };
  const disks = record.disks.map(async (disk) => (disk.bytes > GUEST_DISK_BYTES_MAX ? correct(disk) : disk));
  return { ...record, disks: await Promise.all(disks) };
}

async function createRecord(directory: string, { guest, disks, keyFile }: RecordOptions): Promise<StoreRecord> {
  if ((await readdir(join(directory, "layers"))).length > 0) {
    const remedy = "restore it from a backup of the store, or move the directory away";
    throw new VaultStoreFailure("StoreUnreadable", `${join(directory, FILE)} is missing; ${remedy}`);
  }
  if (disks === undefined) {
    throw new VaultStoreFailure("StoreOptions", `there is no store in ${directory} yet; specify the VM's disks`);
  }
  const empty: StoreRecord = { version: 1, guest, isEncrypted: keyFile !== undefined, disks: [], nextChain: 1 };
  const record = withStoredDisks(empty, disks);
  await writeStoreRecord(directory, record);
  return record;
}

function checkDisks(disks: readonly StoredDisk[]): void {
  const ids = new Set(disks.map(({ id }) => id));
  if (disks.length === 0 || disks.length > STORED_DISKS_MAX || ids.size < disks.length || ids.has("")) {
    throw new VaultStoreFailure("StoreOptions", `disks: specify 1 to ${STORED_DISKS_MAX} disks, each with a unique id`);
  }
  for (const { id, bytes } of disks) {
    if (!Number.isSafeInteger(bytes) || bytes <= 0 || bytes % SECTOR_BYTES !== 0) {
      throw new VaultStoreFailure(
        "StoreOptions",
        `disk ${id} has ${bytes} bytes; use a positive multiple of ${SECTOR_BYTES}`,
      );
    }
  }
  if (disks.reduce((sum, { bytes }) => sum + bytes, 0) > GUEST_DISK_BYTES_MAX) {
    throw new VaultStoreFailure("StoreOptions", `disks: the total size must be at most ${GUEST_DISK_BYTES_MAX} bytes`);
  }
}

export async function checkKeyFile(path: string): Promise<string> {
  const remedy = "create one with: head -c 48 /dev/urandom | base64 -w 0 > FILE";
  const key = await readFile(path, "utf8").catch((error: unknown) => {
    throw new VaultStoreFailure("StoreKey", `the key file cannot be read: ${String(error)}; ${remedy}`, error);
  });
  if (key.length < KEY_LENGTH_MIN || key.includes("\uFFFD")) {
    throw new VaultStoreFailure(
      "StoreKey",
      `${path} must contain text of ${KEY_LENGTH_MIN} characters or more; ${remedy}`,
    );
  }
  return path;
}
