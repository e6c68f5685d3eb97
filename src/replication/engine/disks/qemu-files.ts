/**
 * Translates paths for a QEMU that may have another root directory than this process, as it has in a pod.
 *
 * The sockets and pipes that both use are in one directory that QEMU's user may write to. It was created when this QEMU
 * was prepared for Twinrun.
 *
 * The results are only paths. The pod can change their targets, so each use has to pin them (platform/linux/pinned-path.ts).
 */
import { join } from "node:path";
import { statPinned } from "../../../platform/linux/pinned-files.ts";
import { resolveInRoot } from "../../../platform/linux/pinned-path.ts";
import type { FoundGuest } from "../../core/assignment.ts";
import { isOpenDisk } from "../../../platform/linux/pod-descriptors.ts";

/** The paths of one file for this process and for QEMU. */
export type SharedPath = { readonly own: string; readonly inQemu: string };

export class QemuFiles {
  readonly #root: string;
  readonly #sharedDirectory: string;

  constructor({ qemuRoot, sharedDirectory }: Pick<FoundGuest, "qemuRoot" | "sharedDirectory">) {
    this.#root = qemuRoot;
    this.#sharedDirectory = sharedDirectory;
  }

  /** Translates one of QEMU's paths for this process. */
  own(path: string): string {
    return resolveInRoot(this.#root, path);
  }

  /** Checks whether a path from {@link own} exists and is a regular file. */
  isFile(ownPath: string): boolean {
    return statPinned(ownPath)?.isFile() === true;
  }

  /** Checks whether a path from {@link own} is a file or block device that QEMU has open. */
  isDisk(ownPath: string): boolean {
    return isOpenDisk(ownPath);
  }

  shared(name: string): SharedPath {
    return { own: join(this.own(this.#sharedDirectory), name), inQemu: join(this.#sharedDirectory, name) };
  }
}
