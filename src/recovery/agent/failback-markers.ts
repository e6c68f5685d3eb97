/**
 * Failback markers: record that a failback has started to overwrite a guest's disks, so that nothing boots from mixed
 * histories.
 *
 * A marker must survive a power loss and the removal of the recovery spec, so its path cannot come from the spec. It
 * is stored next to a file-backed disk, or else in a node directory. All I/O is asynchronous, because a disk's storage
 * may hang.
 */
import { mkdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { messageOf } from "../../lib/failure.ts";
import { syncPath } from "../../platform/linux/atomic-file.ts";
import type { GuestAssignment } from "../../replication/core/assignment.ts";
import { FAILBACK_MARKER } from "../core/wire/failback-marker.ts";

type MarkedGuest = Pick<GuestAssignment, "guest" | "disks">;
type FoundMarker = { readonly path: string; readonly isConsistent: boolean };

const SUFFIX = ".returning.json";

export class FailbackMarkers {
  readonly #directory: string;

  /** A plain host has no directory of its own for this, and needs the default only if all disks of a guest are block devices. */
  constructor(directory = "/var/lib/twinrun/recovery") {
    this.#directory = directory;
  }

  /**
   * Resolves with the marker's path once it is durable; rejects with a user-facing message. An existing marker is
   * unchanged. A new one declares the disks consistent, which the courier changes before it writes.
   */
  async set(marked: MarkedGuest): Promise<string> {
    const found = await this.find(marked);
    const path = found?.path ?? (await this.#choosePath(marked));
    try {
      if (found === undefined) {
        await mkdir(dirname(path), { recursive: true, mode: 0o700 });
        await writeFile(path, FAILBACK_MARKER.consistent, { mode: 0o600, flush: true });
      }
      await syncPath(dirname(path));
      return path;
    } catch (cause) {
      const message = `cannot restore the VM's disks, because ${path} cannot be written (${messageOf(cause)})`;
      throw new Error(`${message}: make its directory writable`, { cause });
    }
  }

  /** Rejects if it cannot be determined whether a marker exists. */
  async find({ guest, disks }: MarkedGuest): Promise<FoundMarker | undefined> {
    for (const path of [...listPaths(disks), join(this.#directory, guest)].map((each) => each + SUFFIX)) {
      // An agent that cannot read a directory has not written to it either.
      const text = await readFile(path, "utf8").catch((error: unknown) => {
        if (!["ENOENT", "ENOTDIR", "EACCES", "ENAMETOOLONG"].includes((error as NodeJS.ErrnoException).code ?? "")) {
          throw error;
        }
      });
      if (typeof text === "string") {
        return { path, isConsistent: text === FAILBACK_MARKER.consistent };
      }
    }
    return undefined;
  }

  async remove(marked: MarkedGuest): Promise<void> {
    for (let marker = await this.find(marked); marker !== undefined; marker = await this.find(marked)) {
      await rm(marker.path, { force: true });
      await syncPath(dirname(marker.path));
    }
  }

  async #choosePath({ guest, disks }: MarkedGuest): Promise<string> {
    for (const path of listPaths(disks)) {
      if ((await stat(path).catch(() => undefined))?.isFile() === true) {
        return path + SUFFIX;
      }
    }
    return join(this.#directory, guest + SUFFIX);
  }
}

const listPaths = (disks: MarkedGuest["disks"]): readonly string[] =>
  disks.flatMap((disk) => ("path" in disk ? [disk.path] : []));
