/**
 * Symlink-safe path resolution inside a pod's root. A pin is an O_PATH descriptor of the resolved file.
 *
 * Agent, engine, courier and freezer run as root and name a pod's file /proc/PID/root/PATH. The kernel would resolve an
 * absolute symlink in PATH against our root, and the pod can create one at any time. So such a name is never passed to
 * the kernel. Each component is opened with O_PATH and O_NOFOLLOW, relative to its parent's descriptor. Symlinks are
 * resolved as in the pod, and `..` stops at its root. The operation then uses /proc/self/fd/N, which always refers to
 * the same file and is short enough for a unix socket.
 *
 * A name includes its root, so it can be sent to another process, which pins it again. Names outside pods come from an
 * administrator and are used unchanged.
 *
 * A pin keeps its mount busy, so it is held for one operation only. Resolution takes a few microseconds per component.
 */
import { closeSync, constants, openSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { hasErrorCode } from "../../lib/failure.ts";

/** Refers to a file without opening it, so it has no side effects on a pipe or device. */
export const O_PATH = 0o10_000_000;
const IN_POD = /^(\/proc\/\d+\/root)(\/.*)?$/s;
/** The kernel's limit. */
const LINKS_MAX = 40;
/** A walk holds a descriptor for each directory that it is in. */
const DEPTH_MAX = 64;
/** Links full of `a/..` could otherwise make one walk block the event loop for tens of thousands of steps. */
const STEPS_MAX = 256;

const pathOfDescriptor = (fd: number): string => `/proc/self/fd/${fd}`;

export class Pin {
  /** The original path, for messages and other processes. */
  readonly name: string;
  /** The path for system calls, valid until the pin is closed. */
  readonly path: string;
  #fd: number | undefined;

  constructor(name: string, path = name, fd?: number) {
    this.name = name;
    this.path = path;
    this.#fd = fd;
  }

  /** Runs one operation and closes the pin. */
  use<Result>(work: (path: string) => Result): Result {
    try {
      return work(this.path);
    } catch (error) {
      throw this.annotateError(error);
    } finally {
      this.close();
    }
  }

  /** Like {@link use}, for an asynchronous operation. */
  async useUntilSettled<Result>(work: (path: string) => Promise<Result>): Promise<Result> {
    try {
      return await work(this.path);
    } catch (error) {
      throw this.annotateError(error);
    } finally {
      this.close();
    }
  }

  /** Replaces the descriptor path in an error message with the original path. */
  annotateError(error: unknown): unknown {
    if (typeof error === "object" && error !== null && "message" in error && typeof error.message === "string") {
      const message = error.message.replaceAll(this.path, () => this.name);
      Reflect.set(error, "message", message);
    }
    return error;
  }

  close(): void {
    if (this.#fd !== undefined) {
      closeSync(this.#fd);
      this.#fd = undefined;
    }
  }
}

/** The PID in a /proc/PID/root path; undefined for a path outside pods. */
export const findPodPid = (name: string): number | undefined =>
  IN_POD.test(name) ? Number(name.split("/")[2]) : undefined;

/** Pins a file for open, connect or stat. In a pod, the file must exist. */
export function pinFile(name: string): Pin {
  const [, root, path = ""] = IN_POD.exec(name) ?? [];
  if (root === undefined) {
    return new Pin(name);
  }
  const { fd } = walkInRoot(root, path);
  return new Pin(name, pathOfDescriptor(fd), fd);
}

/**
 * Pins the directory of a name, to create or remove the entry in it. The entry may become a link at any time, so the pin is only for
 * calls that follow none there: mkdir, mkfifo, bind, unlink, and open with O_NOFOLLOW.
 */
export function pinEntry(name: string): Pin {
  const [, root, path = ""] = IN_POD.exec(name) ?? [];
  if (root === undefined) {
    return new Pin(name);
  }
  const start = path.lastIndexOf("/") + 1;
  const entry = path.slice(start);
  if (["", ".", ".."].includes(entry)) {
    throw new Error(`${name} names no entry of a directory`);
  }
  const { fd } = walkInRoot(root, path.slice(0, start));
  return new Pin(name, `${pathOfDescriptor(fd)}/${entry}`, fd);
}

/** Pins the file behind /proc/PID/fd/N. Examine the pin and not the name: the process can give the number to another file. */
export function pinDescriptor(name: string): Pin {
  const fd = openSync(name, O_PATH);
  return new Pin(name, pathOfDescriptor(fd), fd);
}

/**
 * Translates a path of the process with root `root` into ours, resolving its current symlinks. An unresolvable path is
 * only prefixed. The result must still be pinned for each use.
 */
export function resolveInRoot(root: string, path: string): string {
  if (root === "/") {
    return path;
  }
  try {
    const { fd, name } = walkInRoot(root, path);
    closeSync(fd);
    return name;
  } catch {
    return root + join("/", path);
  }
}

type Step = { readonly fd: number; readonly name: string };

/** Returns an O_PATH descriptor of the file that is `path` to a process with that root. The caller closes it. */
export function walkInRoot(root: string, path: string): Step {
  const walk = new Walk(root);
  try {
    return walk.follow(path);
  } finally {
    walk.close();
  }
}

/**
 * Undefined if the entry is not a symlink. Avoids stat, which on NFS waits for the file's dirty pages to be written. A
 * pinned symlink that is then replaced is harmless, because the kernel does not follow a symlink behind a descriptor.
 */
function readTarget(entry: string): string | undefined {
  try {
    return readlinkSync(entry);
  } catch (error) {
    if (hasErrorCode(error, "EINVAL")) {
      return undefined;
    }
    throw error;
  }
}

class Walk {
  /** The components from the root to the current position. */
  readonly #steps: Step[];
  #linksCount = 0;
  #stepsCount = 0;

  constructor(root: string) {
    this.#steps = [{ fd: openSync(root, O_PATH | constants.O_DIRECTORY), name: root }];
  }

  /** The caller owns the returned descriptor. */
  follow(path: string): Step {
    this.#followParts(path);
    return this.#steps.pop() as Step;
  }

  close(): void {
    this.#unwindTo(0);
  }

  #followParts(path: string): void {
    for (const part of path.split("/")) {
      if (part === "..") {
        // Not the kernel's "..", which would lead out of the root.
        this.#unwindTo(Math.max(this.#steps.length - 1, 1));
      } else if (part !== "" && part !== ".") {
        this.#enter(part);
      }
    }
  }

  #enter(part: string): void {
    const depth = this.#steps.length;
    const directory = this.#steps[depth - 1] as Step;
    const name = `${directory.name}/${part}`;
    if (depth > DEPTH_MAX) {
      throw new Error(`${name} lies more than ${DEPTH_MAX} directories deep`);
    }
    this.#stepsCount += 1;
    if (this.#stepsCount > STEPS_MAX) {
      throw new Error(`the path to ${name} takes more than ${STEPS_MAX} steps`);
    }
    const target = new Pin(name, `${pathOfDescriptor(directory.fd)}/${part}`).use((entry) => {
      const fd = openSync(entry, O_PATH | constants.O_NOFOLLOW);
      this.#steps.push({ fd, name });
      return readTarget(entry);
    });
    if (target === undefined) {
      return;
    }
    this.#linksCount += 1;
    if (this.#linksCount > LINKS_MAX) {
      throw new Error(`${name} leads through more than ${LINKS_MAX} symbolic links`);
    }
    this.#unwindTo(target.startsWith("/") ? 1 : depth);
    this.#followParts(target);
  }

  #unwindTo(depth: number): void {
    for (const { fd } of this.#steps.splice(depth)) {
      closeSync(fd);
    }
  }
}
