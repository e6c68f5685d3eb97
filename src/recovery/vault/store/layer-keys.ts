/**
 * Replaces the key that unlocks encrypted layers. Their master keys, and so their data, stay as they are.
 *
 * qemu-img takes seconds to add a key. Most layers of a store have the same LUKS header, so it changes one copy of that header,
 * which is then written into each of them.
 */
import { type FileHandle, open, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { type DiskPart, splitParts } from "./disk-parts.ts";
import { KEY_ID, listKeyOptions, readLayerHeader, runLayerTool } from "./layer-file.ts";

/** Paths of key files. */
export type KeyChange = { readonly oldKey: string; readonly newKey: string };
type Headers = { readonly withBoth: Buffer; readonly withNew: Buffer };

/** The first block of a LUKS header lists the key slots, and their key material follows. */
const BLOCK_BYTES = 4096;
const LUKS_BYTES_MAX = 16 * 2 ** 20;
const HEADER_LENGTH_AT = 100;
const LUKS_EXTENSION = 0x0537be77;

export class LayerKeys {
  readonly #keys: KeyChange;
  readonly #scratch: string;
  /** Keyed by a header's first block. Undefined for one that has the new key. */
  readonly #headers = new Map<string, Promise<Headers | undefined>>();

  constructor(keys: KeyChange, scratchPath: string) {
    this.#keys = keys;
    this.#scratch = scratchPath;
  }

  /** One of the two keys opens the layer at every moment, so an interrupted change can be repeated. */
  async change(path: string, beforeWriting: () => Promise<void>): Promise<void> {
    if ((await readLayerHeader(path)) === undefined) {
      return;
    }
    const file = await open(path, "r+");
    try {
      const range = await findLuksHeader(file);
      const headers = range && (await this.#provideHeaders(await readPart(file, range)));
      if (range === undefined || headers === undefined) {
        return;
      }
      await beforeWriting();
      const { atime, mtime } = await file.stat();
      await writeChanges(file, range.offset + BLOCK_BYTES, headers.withBoth.subarray(BLOCK_BYTES));
      await writeChanges(file, range.offset, headers.withNew.subarray(0, BLOCK_BYTES));
      await writeChanges(file, range.offset, headers.withNew);
      await file.utimes(atime, mtime); // `vault runs` shows it as the time of the VM's last write.
    } finally {
      await file.close();
    }
  }

  #provideHeaders(header: Buffer): Promise<Headers | undefined> {
    const slots = header.toString("base64", 0, BLOCK_BYTES);
    const headers = this.#headers.get(slots) ?? this.#amend(header).finally(() => rm(this.#scratch, { force: true }));
    this.#headers.set(slots, headers);
    return headers;
  }

  async #amend(header: Buffer): Promise<Headers | undefined> {
    const { oldKey, newKey } = this.#keys;
    await writeFile(this.#scratch, header, { mode: 0o600 });
    await truncate(this.#scratch, header.length + BLOCK_BYTES);
    const secrets = [...listKeyOptions(newKey), "--object", `secret,id=old,file=${oldKey.replaceAll(",", ",,")}`];
    const run = async (key: string, ...args: readonly string[]): Promise<Buffer> => {
      const image = { driver: "luks", "key-secret": key, file: { driver: "file", filename: this.#scratch } };
      await runLayerTool("could not change the key", [...args, ...secrets, `json:${JSON.stringify(image)}`]);
      return (await readFile(this.#scratch)).subarray(0, header.length);
    };
    if ((await run(KEY_ID, "map", "--output=json").catch(() => undefined)) !== undefined) {
      return undefined;
    }
    return {
      withBoth: await run("old", "amend", "-o", `state=active,new-secret=${KEY_ID},iter-time=10`),
      withNew: await run(KEY_ID, "amend", "-o", "state=inactive,old-secret=old"),
    };
  }
}

const readPart = async (file: FileHandle, { offset, bytes }: DiskPart): Promise<Buffer> =>
  (await file.read(Buffer.alloc(bytes), { position: offset })).buffer;

/** Walks the extensions of the qcow2 header. Undefined for a layer that is not encrypted. */
async function findLuksHeader(file: FileHandle): Promise<DiskPart | undefined> {
  const header = await readPart(file, { offset: 0, bytes: BLOCK_BYTES });
  let at = header.readUInt32BE(HEADER_LENGTH_AT);
  while (header.readUInt32BE(at) !== 0) {
    if (header.readUInt32BE(at) === LUKS_EXTENSION) {
      const bytes = Math.min(Number(header.readBigUInt64BE(at + 16)), LUKS_BYTES_MAX);
      return { offset: Number(header.readBigUInt64BE(at + 8)), bytes };
    }
    at += 8 + 8 * Math.ceil(header.readUInt32BE(at + 4) / 8);
  }
  return undefined;
}

/** Skips equal blocks, so that unused key slots stay holes. */
async function writeChanges(file: FileHandle, position: number, data: Buffer): Promise<void> {
  const old = await readPart(file, { offset: position, bytes: data.length });
  for (const { offset, bytes } of splitParts({ offset: 0, bytes: data.length }, BLOCK_BYTES)) {
    const end = offset + bytes;
    for (let at = data.compare(old, offset, end, offset, end) === 0 ? end : offset; at < end;) {
      at += (await file.write(data, at, end - at, position + at)).bytesWritten;
    }
  }
  await file.datasync();
}
