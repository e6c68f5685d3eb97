/**
 * Tracks unmirrored disk writes in QEMU dirty bitmaps, one per disk. They occur between a failover and the first
 * mirror, and between an engine's crash and the next engine's mirrors.
 *
 * The bitmaps are named `PREFIX-N`, with a prefix for each user. To read them, QEMU runs an NBD server for a few milliseconds,
 * with one read-only export per disk. QEMU rejects the alternative, a backup job, while a mirror runs.
 *
 * Contract:
 * - `startRecording` starts recording, or continues it. It may be called before a state is loaded, because bitmaps survive the load.
 * - `collect` requires running mirrors. It reports the writes since the previous engine's first `startRecording`, and starts over.
 *   It returns the indexes of the disks whose writes are unknown.
 * - `rotate` is called periodically while the mirrors run, and drops the writes from before the previous call.
 *
 * A disk whose size differs from QEMU's view has no bitmap, because QEMU would abort at the first write beyond its end.
 * Tested with QEMU 7.2 and 10.0.
 */
import { removeEntry } from "../linux/pinned-files.ts";
import { readBitmap } from "./nbd-bitmap.ts";
import type { QmpClient } from "./qmp-client.ts";
import { ignoreRejection } from "./qmp-failure.ts";

export type BitmapDisk = {
  /** Its node in QEMU. */
  readonly node: string;
  readonly bytes: number;
};
export type UnmirroredWrite = { readonly disk: number; readonly offset: number; readonly bytes: number };

const PREFIX = "twinrun-unseen-";
const GRANULARITY_BYTES_MIN = 64 * 1024;
/** Limits a bitmap to 8 MiB of QEMU's memory. */
const BITS_MAX = 2 ** 26;

const granularityOf = (bytes: number): number =>
  Math.max(GRANULARITY_BYTES_MIN, 2 ** Math.ceil(Math.log2(bytes / BITS_MAX)));

/** QEMU has only one NBD server, so its users take turns. */
const serverQueues = new WeakMap<QmpClient, Promise<unknown>>();

export class UnmirroredWrites {
  readonly #qmp: QmpClient;
  /** The path of the socket of QEMU's NBD server, as this process sees it and as QEMU sees it. */
  readonly #socket: { readonly own: string; readonly inQemu: string };
  readonly #disks: readonly BitmapDisk[];
  readonly #prefix: string;

  constructor(
    qmp: QmpClient,
    socket: { readonly own: string; readonly inQemu: string },
    disks: readonly BitmapDisk[],
    prefix = PREFIX,
  ) {
    this.#qmp = qmp;
    this.#socket = socket;
    this.#disks = disks;
    this.#prefix = prefix;
  }

  async startRecording(): Promise<void> {
    const found = await this.#list();
    if (found.some(({ names, sizeMatches }) => !sizeMatches || names.length === 0)) {
      await this.#add(found);
    }
  }

  collect(onFound: (write: UnmirroredWrite) => void): Promise<readonly number[]> {
    return this.#withServer(() => this.#collect(onFound));
  }

  async #collect(onFound: (write: UnmirroredWrite) => void): Promise<readonly number[]> {
    await this.#stopStaleServer();
    const found = await this.#list();
    const remaining = await this.#add(found);
    const oldest = found.map(({ names, sizeMatches, isComplete }) =>
      sizeMatches && isComplete ? names[0] : undefined,
    );
    if (oldest.some((name) => name !== undefined)) {
      (await this.#read(oldest)).forEach(onFound);
    }
    // The old bitmaps go only after the caller knows their writes, because this process may end at any moment.
    await this.#remove(remaining, 0);
    return oldest.flatMap((name, disk) => (name === undefined ? [disk] : []));
  }

  async rotate(): Promise<void> {
    await this.#remove(await this.#add(await this.#list()), 1);
  }

  /** Removes the bitmaps of disks whose size differs from QEMU's view. */
  async removeMismatched(): Promise<void> {
    const mismatched = (await this.#list()).filter(({ sizeMatches }) => !sizeMatches);
    await this.#remove(mismatched, 0);
  }

  /** Removes all bitmaps, which leaves QEMU as it was. */
  async stopRecording(): Promise<void> {
    await this.#withServer(() => this.#stopStaleServer());
    await this.#remove(await this.#list(), 0);
  }

  #withServer<Result>(work: () => Promise<Result>): Promise<Result> {
    const done = (serverQueues.get(this.#qmp) ?? Promise.resolve()).then(work);
    serverQueues.set(
      this.#qmp,
      done.catch(() => undefined),
    );
    return done;
  }

  /** An engine that died while reading has left the server running, and QEMU refuses to remove a bitmap that is exported. */
  async #stopStaleServer(): Promise<void> {
    const exports = await this.#qmp.execute("query-block-exports", {});
    if (exports.every(({ id }) => id.startsWith(PREFIX))) {
      // QEMU cannot be asked whether a server without exports runs; it refuses to stop one that does not.
      await this.#qmp.execute("nbd-server-stop", {}).catch(ignoreRejection);
    }
  }

  /** Lists the bitmaps of each disk, the oldest first, and whether the disk may have one. */
  async #list(): Promise<readonly DiskBitmaps[]> {
    const nodes = await this.#qmp.execute("query-named-block-nodes", { flat: true });
    return this.#disks.map(({ node, bytes }) => {
      const blockNode = nodes.find((each) => each["node-name"] === node);
      const bitmaps = (blockNode?.["dirty-bitmaps"] ?? []).filter(({ name = "" }) => name.startsWith(this.#prefix));
      const names = bitmaps.map(({ name = "" }) => name).sort((a, b) => numberOf(a) - numberOf(b));
      // A bitmap that does not record was left by an engine that died while reading it.
      const isComplete = bitmaps.every(({ recording }) => recording);
      return { node, bytes, names, sizeMatches: blockNode?.image["virtual-size"] === bytes, isComplete };
    });
  }

  /**
   * Adds a bitmap to each disk, all with the same number. A disk that changed its size loses its bitmaps instead.
   * Returns the other disks of `found`.
   */
  async #add(found: readonly DiskBitmaps[]): Promise<readonly DiskBitmaps[]> {
    const number = Math.max(0, ...found.flatMap(({ names }) => names.map(numberOf))) + 1;
    for (const disk of found) {
      const { node, bytes, sizeMatches } = disk;
      if (sizeMatches) {
        const name = `${this.#prefix}${number}`;
        await this.#qmp.execute("block-dirty-bitmap-add", { node, name, granularity: granularityOf(bytes) });
      } else {
        await this.#remove([disk], 0);
      }
    }
    return found.filter(({ sizeMatches }) => sizeMatches);
  }

  /** Removes the bitmaps in `found`, except for the given number of newest ones on each disk. */
  async #remove(found: readonly DiskBitmaps[], remaining: number): Promise<void> {
    for (const { node, names } of found) {
      for (const name of names.slice(0, names.length - remaining)) {
        await this.#qmp.execute("block-dirty-bitmap-remove", { node, name });
      }
    }
  }

  async #read(names: readonly (string | undefined)[]): Promise<readonly UnmirroredWrite[]> {
    removeEntry(this.#socket.own);
    const address = { type: "unix", data: { path: this.#socket.inQemu } } as const;
    await this.#qmp.execute("nbd-server-start", { addr: address, "max-connections": 1 });
    try {
      const writes: UnmirroredWrite[] = [];
      for (const [disk, { node, bytes }] of this.#disks.entries()) {
        const name = names[disk];
        if (name === undefined) {
          continue;
        }
        const id = `${PREFIX}${disk}`;
        await this.#qmp.execute("block-dirty-bitmap-disable", { node, name });
        const exported = { type: "nbd", id, "node-name": node, name: id, writable: false, bitmaps: [name] } as const;
        await this.#qmp.execute("block-export-add", exported);
        const written = await readBitmap(this.#socket.own, { name: id, context: `qemu:dirty-bitmap:${name}`, bytes });
        writes.push(...written.map(({ offset, bytes: length }) => ({ disk, offset, bytes: length })));
      }
      return writes;
    } finally {
      await this.#qmp.execute("nbd-server-stop", {});
      removeEntry(this.#socket.own);
    }
  }
}

type DiskBitmaps = BitmapDisk & {
  readonly names: readonly string[];
  readonly sizeMatches: boolean;
  readonly isComplete: boolean;
};

const numberOf = (name: string): number => Number(name.slice(name.lastIndexOf("-") + 1));
