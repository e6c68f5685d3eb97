/**
 * What the guest writes to its disks while no mirror tells an engine: between its start at a takeover and its first mirror, and from
 * the death of an engine until the next one has its mirrors. QEMU notes it in dirty bitmaps, one a disk.
 *
 * QEMU side: bitmaps `twinrun-unseen-N` on the disks' nodes; to read them an NBD server of QEMU's for some milliseconds, with a
 * read-only export a disk that shows the bitmap (a backup job, the other way to read one, is refused beside a mirror).
 *
 * Contract:
 * - `note` has everything noted from then on. It may be called while QEMU waits for a state: a bitmap lives through the load. What is
 *   noted already goes on.
 * - `take`, called when the mirrors run, tells what was written since the first `note` of the previous engine, and
 *   begins anew. It returns false when that is not known.
 * - `renew`, called now and then while the mirrors run, keeps the noted writes from piling up: what was written before
 *   the last call but one is dropped.
 *
 * A disk that has another size than QEMU took it for has no bitmap: QEMU would end itself at the first write behind the end.
 * Tried with QEMU 7.2 and 10.0.
 */
import { once } from "node:events";
import { type Socket } from "node:net";
import { Failure } from "../lib/failure.ts";
import { connectPinned, removeEntry } from "../pod/pinned-files.ts";
import { type QmpClient } from "./qmp-client.ts";

export type NotedDisk = {
  /** Its node in QEMU. */
  readonly node: string;
  readonly bytes: number;
};
export type UnseenWrite = { readonly disk: number; readonly offset: number; readonly bytes: number };
export class BitmapFailure extends Failure<{ readonly code: "BitmapNotRead"; readonly reason: string }> {}

const PREFIX = "twinrun-unseen-";
const GRANULARITY_BYTES = 64 * 1024;
const READ_TIMEOUT_MS = 10_000;

export class UnseenWrites {
  readonly #qmp: QmpClient;
  /** The path of the socket of QEMU's NBD server, as this process sees it and as QEMU sees it. */
  readonly #socket: { readonly own: string; readonly inQemu: string };
  readonly #disks: readonly NotedDisk[];

  constructor(qmp: QmpClient, socket: { readonly own: string; readonly inQemu: string }, disks: readonly NotedDisk[]) {
    this.#qmp = qmp;
    this.#socket = socket;
    this.#disks = disks;
  }

  async note(): Promise<void> {
    const found = await this.#list();
    if (found.some(({ names, fits }) => !fits || names.length === 0)) {
      await this.#add(found);
    }
  }

  async take(onFound: (write: UnseenWrite) => void): Promise<boolean> {
    const found = await this.#list();
    const left = await this.#add(found);
    const isKnown = found.every(({ names, fits, isWhole }) => fits && names.length > 0 && isWhole);
    if (isKnown) {
      (await this.#read(found.map(({ names }) => names[0] ?? ""))).forEach(onFound);
    }
    // The old bitmaps go only after the caller knows their writes, because this process may end at any moment.
    await this.#remove(left, 0);
    return isKnown;
  }

  async renew(): Promise<void> {
    await this.#remove(await this.#add(await this.#list()), 1);
  }

  /** Removes all bitmaps, which leaves QEMU as it was. */
  async end(): Promise<void> {
    await this.#remove(await this.#list(), 0);
  }

  /** Lists the bitmaps of each disk, the oldest first, and whether the disk may have one. */
  async #list(): Promise<readonly Found[]> {
    const nodes = await this.#qmp.execute("query-named-block-nodes", { flat: true });
    return this.#disks.map(({ node, bytes }) => {
      const own = nodes.find((each) => each["node-name"] === node);
      const bitmaps = (own?.["dirty-bitmaps"] ?? []).filter(({ name = "" }) => name.startsWith(PREFIX));
      const names = bitmaps.map(({ name = "" }) => name).sort((one, other) => numberOf(one) - numberOf(other));
      // A bitmap that does not record was left by an engine that died while reading it.
      const isWhole = bitmaps.every(({ recording }) => recording);
      return { node, names, fits: own?.image["virtual-size"] === bytes, isWhole };
    });
  }

  /**
   * Adds a bitmap to each disk, all with the same number. A disk that changed its size loses its bitmaps instead.
   * Returns the other disks of `found`.
   */
  async #add(found: readonly Found[]): Promise<readonly Found[]> {
    const number = Math.max(0, ...found.flatMap(({ names }) => names.map(numberOf))) + 1;
    for (const { node, names, fits, isWhole } of found) {
      if (fits) {
        const name = `${PREFIX}${number}`;
        await this.#qmp.execute("block-dirty-bitmap-add", { node, name, granularity: GRANULARITY_BYTES });
      } else {
        await this.#remove([{ node, names, fits, isWhole }], 0);
      }
    }
    return found.filter(({ fits }) => fits);
  }

  /** Removes the bitmaps in `found`, except for the newest `left` of each disk. */
  async #remove(found: readonly Found[], left: number): Promise<void> {
    for (const { node, names } of found) {
      for (const name of names.slice(0, names.length - left)) {
        await this.#qmp.execute("block-dirty-bitmap-remove", { node, name });
      }
    }
  }

  async #read(names: readonly string[]): Promise<readonly UnseenWrite[]> {
    const exports = await this.#qmp.execute("query-block-exports", {});
    if (exports.some(({ id }) => id.startsWith(PREFIX))) {
      await this.#qmp.execute("nbd-server-stop", {}); // An engine that died while reading left the server running.
    }
    removeEntry(this.#socket.own);
    const address = { type: "unix", data: { path: this.#socket.inQemu } } as const;
    await this.#qmp.execute("nbd-server-start", { addr: address, "max-connections": 1 });
    try {
      const runs: UnseenWrite[] = [];
      for (const [disk, { node, bytes }] of this.#disks.entries()) {
        const name = names[disk] ?? "";
        const id = `${PREFIX}${disk}`;
        await this.#qmp.execute("block-dirty-bitmap-disable", { node, name });
        const exported = { type: "nbd", id, "node-name": node, name: id, writable: false, bitmaps: [name] } as const;
        await this.#qmp.execute("block-export-add", exported);
        const written = await readBitmap(this.#socket.own, { name: id, context: `qemu:dirty-bitmap:${name}`, bytes });
        runs.push(...written.map(({ offset, bytes: length }) => ({ disk, offset, bytes: length })));
      }
      return runs;
    } finally {
      await this.#qmp.execute("nbd-server-stop", {});
      removeEntry(this.#socket.own);
    }
  }
}

type Found = {
  readonly node: string;
  readonly names: readonly string[];
  readonly fits: boolean;
  readonly isWhole: boolean;
};

const numberOf = (name: string): number => Number(name.slice(PREFIX.length));

// The least of an NBD client that can ask for the status of blocks
// (https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md).

type Exported = { readonly name: string; readonly context: string; readonly bytes: number };
type Extent = { readonly offset: number; readonly bytes: number; readonly isDirty: boolean };

const IHAVEOPT = 0x49484156454f5054n;
const OPTION = { go: 7, structuredReply: 8, setMetaContext: 10 } as const;
const REPLY_ACK = 1;
const REPLY_ERROR = 0x80000000;
const REQUEST_MAGIC = 0x25609513;
const STRUCTURED_REPLY_MAGIC = 0x668e33ef;
const BLOCK_STATUS = 7;
const CHUNK = { blockStatus: 5, isLast: 1 } as const;
const BYTES_PER_REQUEST = 2 ** 31;

async function readBitmap(path: string, exported: Exported): Promise<readonly Extent[]> {
  const socket = connectPinned(path);
  socket.on("error", () => undefined); // An error that comes while nothing is read ends the next read.
  socket.setTimeout(READ_TIMEOUT_MS, () => socket.destroy(new Error("QEMU's NBD server does not answer")));
  try {
    await shakeHands(socket, exported);
    const extents: Extent[] = [];
    for (let offset = 0; offset < exported.bytes; offset = endOf(extents)) {
      const bytes = Math.min(BYTES_PER_REQUEST, exported.bytes - offset);
      extents.push(...(await readStatus(socket, offset, bytes)));
    }
    return extents.filter(({ isDirty }) => isDirty);
  } finally {
    socket.destroy();
  }
}

const endOf = (extents: readonly Extent[]): number => {
  const { offset = 0, bytes = 0 } = extents.at(-1) ?? {};
  return offset + bytes;
};

async function shakeHands(socket: Socket, { name, context }: Exported): Promise<void> {
  await read(socket, 18);
  socket.write(uint32(3)); // Fixed newstyle, no zeroes.
  await sendOption(socket, OPTION.structuredReply, Buffer.alloc(0));
  await sendOption(socket, OPTION.setMetaContext, Buffer.concat([text(name), uint32(1), text(context)]));
  await sendOption(socket, OPTION.go, Buffer.concat([text(name), Buffer.alloc(2)]));
}

async function sendOption(socket: Socket, option: number, data: Buffer): Promise<void> {
  const head = Buffer.alloc(8);
  head.writeBigUInt64BE(IHAVEOPT);
  socket.write(Buffer.concat([head, uint32(option), uint32(data.length), data]));
  for (let kind = 0; kind !== REPLY_ACK;) {
    const reply = await read(socket, 20);
    kind = reply.readUInt32BE(12);
    const says = await read(socket, reply.readUInt32BE(16));
    if (kind >= REPLY_ERROR) {
      throw notRead(`option ${option} is refused: ${says.toString("utf8")}`);
    }
  }
}

async function readStatus(socket: Socket, offset: number, bytes: number): Promise<readonly Extent[]> {
  const request = Buffer.alloc(28);
  request.writeUInt32BE(REQUEST_MAGIC, 0);
  request.writeUInt16BE(BLOCK_STATUS, 6);
  request.writeBigUInt64BE(BigInt(offset), 16);
  request.writeUInt32BE(bytes, 24);
  socket.write(request);
  const extents: Extent[] = [];
  let place = offset;
  for (let isLast = false; !isLast;) {
    const head = await read(socket, 20);
    const payload = await read(socket, head.readUInt32BE(16));
    if (head.readUInt32BE(0) !== STRUCTURED_REPLY_MAGIC || head.readUInt16BE(6) >= 0x8000) {
      throw notRead(`the status of ${bytes} bytes at ${offset} is refused`);
    }
    isLast = (head.readUInt16BE(4) & CHUNK.isLast) !== 0;
    for (let at = 4; head.readUInt16BE(6) === CHUNK.blockStatus && at < payload.length; at += 8) {
      const extent = { offset: place, bytes: payload.readUInt32BE(at), isDirty: payload.readUInt32BE(at + 4) !== 0 };
      extents.push(extent);
      place += extent.bytes;
    }
  }
  if (extents.length === 0) {
    throw notRead("there is no status");
  }
  return extents;
}

async function read(socket: Socket, bytes: number): Promise<Buffer> {
  if (bytes === 0) {
    return Buffer.alloc(0);
  }
  for (;;) {
    const found = socket.read(bytes) as Buffer | null;
    if (found !== null) {
      return found;
    }
    if (socket.readableEnded || socket.destroyed) {
      throw notRead(socket.errored?.message ?? "the connection ended");
    }
    const heard = new AbortController(); // Aborting removes the listener of the event that did not come.
    const next = ["readable", "end"].map((event) => once(socket, event, { signal: heard.signal }));
    await Promise.race(next).finally(() => {
      heard.abort();
    });
  }
}

const notRead = (reason: string): BitmapFailure =>
  new BitmapFailure({ code: "BitmapNotRead", reason }, `QEMU's bitmap of unseen writes was not read: ${reason}`);

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

const text = (value: string): Buffer => Buffer.concat([uint32(Buffer.byteLength(value)), Buffer.from(value)]);
