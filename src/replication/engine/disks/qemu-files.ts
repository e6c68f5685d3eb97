/**
 * Translates paths for a QEMU that may have another root directory than this process, as it has in a pod.
 *
 * The sockets and pipes that both use are in one directory that QEMU's user may write to. It was made when this QEMU
 * was prepared for Twinrun.
 *
 * What comes from here are names. The pod can change what they lead to, so each use has to pin them (platform/linux/pinned-path.ts).
 */
import { join } from "node:path";
import { statPinned } from "../../../platform/linux/pinned-files.ts";
import { nameInRoot } from "../../../platform/linux/pinned-path.ts";
import { type FoundGuest } from "../../core/assignment.ts";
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

  /** A path of QEMU's as this process has to name it. */
  own(path: string): string {
    return nameInRoot(this.#root, path);
  }

  /** Whether what is at a path as {@link own} gives it is a regular file; it need not be there. */
  isFile(ownPath: string): boolean {
    return statPinned(ownPath)?.isFile() === true;
  }

  /** Whether a path as {@link own} gives it leads to a file or block device that QEMU has open. */
  isDisk(ownPath: string): boolean {
    return isOpenDisk(ownPath);
  }

  shared(name: string): SharedPath {
    return { own: join(this.own(this.#sharedDirectory), name), inQemu: join(this.#sharedDirectory, name) };
  }
}
