/**
 * The CD images of one replica. They are files in its pod, so they end with it, and QEMU needs no further volume.
 *
 * An image is written as cd.part, and renamed to cd.ID.iso once it is complete. The next engine finds it by that name.
 */
import { createHash } from "node:crypto";
import { constants, opendirSync } from "node:fs";
import { type FileHandle, open, rename, rm, stat, statfs } from "node:fs/promises";
import { basename } from "node:path";
import { type Pin, pinEntry, pinFile } from "../../../platform/linux/pinned-path.ts";
import { CD_PART_BYTES, type CdNeed, findCdSpaceProblem, isCdId } from "../../core/cd-change.ts";
import type { QemuFiles } from "../disks/qemu-files.ts";

export type CdSource = {
  readonly bytes: number;
  /** Resolves with at least one byte from that offset on. */
  readonly read: (offset: number) => Promise<Buffer>;
};

const PART_NAME = "cd.part";
/** The pod can fill the directory. */
const ENTRIES_MAX = 64;
/** Limits the dirty page cache, whose writeback would delay the VM's own writes on a shared disk. */
const SYNC_BYTES = 32 * 2 ** 20;

const nameOf = (id: string): string => `cd.${id}.iso`;

/** The ID of the image at this path; undefined for any other file. */
export function parseCdPath(path: string): string | undefined {
  const id = basename(path).slice("cd.".length, -".iso".length);
  return isCdId(id) && basename(path) === nameOf(id) ? id : undefined;
}

export class CdStore {
  readonly #files: QemuFiles;
  readonly #sizes = new Map<string, number>();

  private constructor(files: QemuFiles) {
    this.#files = files;
  }

  static async open(files: QemuFiles): Promise<CdStore> {
    const store = new CdStore(files);
    const names = pinFile(files.shared("").own).use((path) => {
      using directory = opendirSync(path);
      return Array.from({ length: ENTRIES_MAX }, () => directory.readSync()?.name ?? "");
    });
    for (const id of names.flatMap((name) => parseCdPath(name) ?? [])) {
      store.#sizes.set(id, (await pinFile(files.shared(nameOf(id)).own).useUntilSettled((path) => stat(path))).size);
    }
    await store.#unlink(PART_NAME);
    return store;
  }

  get images(): readonly { readonly id: string; readonly bytes: number }[] {
    return [...this.#sizes].map(([id, bytes]) => ({ id, bytes }));
  }

  get ids(): readonly string[] {
    return [...this.#sizes.keys()];
  }

  pathInQemu(id: string): string {
    return this.#files.shared(nameOf(id)).inQemu;
  }

  /** Rejects if there is too little space, the content is not that of `need.id`, or `signal` is aborted. */
  async add(need: CdNeed, source: CdSource, signal: AbortSignal): Promise<void> {
    const { uid, gid } = await this.#pinDirectory().useUntilSettled((path) => stat(path));
    const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants;
    await this.#assertSpace(need, source.bytes);
    try {
      await using file = await this.#pinName(PART_NAME).useUntilSettled((path) =>
        open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, 0o440),
      );
      const id = `${need.claim}.${await this.#fill(file, need, source, signal)}`;
      if (!isCdId(id) || id !== (need.id ?? id)) {
        throw new Error("the copy differs from the other replica's image; eject the CD, and insert it again");
      }
      await file.chown(uid, gid);
      await this.#pinDirectory().useUntilSettled((path) => rename(`${path}/${PART_NAME}`, `${path}/${nameOf(id)}`));
      this.#sizes.set(id, source.bytes);
    } finally {
      await this.#unlink(PART_NAME);
    }
  }

  /** Returns the SHA-256 of the content. Zeros become holes, because an image may have been enlarged to its claim. */
  async #fill(file: FileHandle, need: CdNeed, { bytes, read }: CdSource, signal: AbortSignal): Promise<string> {
    const hash = createHash("sha256");
    await file.truncate(bytes);
    for (let offset = 0, syncedBytes = 0; offset < bytes;) {
      signal.throwIfAborted();
      const data = (await read(offset)).subarray(0, bytes - offset);
      const isHole = data.equals(Buffer.alloc(data.length));
      if (
        data.length === 0 ||
        (!isHole && (await file.write(data, 0, data.length, offset)).bytesWritten < data.length)
      ) {
        throw new Error(`the copy broke off at byte ${offset} of ${bytes}`);
      }
      hash.update(data);
      offset += data.length;
      if (offset - syncedBytes >= SYNC_BYTES) {
        syncedBytes = offset;
        await file.datasync();
        await this.#assertSpace(need, bytes - offset); // Other VMs may be copying too.
      }
    }
    await file.datasync();
    return hash.digest("hex");
  }

  async #assertSpace(need: CdNeed, bytes: number): Promise<void> {
    const { bavail, blocks, bsize } = await this.#pinDirectory().useUntilSettled((path) => statfs(path));
    const problem = findCdSpaceProblem({ ...need, bytes }, { freeBytes: bavail * bsize, totalBytes: blocks * bsize });
    if (problem !== undefined) {
      throw new Error(problem);
    }
  }

  /** Reads only a regular file of the pod's own user, who could read it too. */
  async readPart(id: string, offset: number): Promise<Buffer> {
    const { uid } = await this.#pinDirectory().useUntilSettled((path) => stat(path));
    return pinFile(this.#files.shared(nameOf(id)).own).useUntilSettled(async (path) => {
      const found = await stat(path);
      if (!found.isFile() || found.uid !== uid) {
        throw new Error(`${path} is not the image that was stored`);
      }
      await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
      const { buffer, bytesRead } = await file.read(Buffer.alloc(CD_PART_BYTES), 0, CD_PART_BYTES, offset);
      return buffer.subarray(0, bytesRead);
    });
  }

  async remove(id: string): Promise<void> {
    this.#sizes.delete(id);
    await this.#unlink(nameOf(id));
  }

  #unlink(name: string): Promise<void> {
    return this.#pinName(name).useUntilSettled((path) => rm(path, { force: true }));
  }

  #pinName(name: string): Pin {
    return pinEntry(this.#files.shared(name).own);
  }

  #pinDirectory(): Pin {
    return pinFile(this.#files.shared("").own);
  }
}
