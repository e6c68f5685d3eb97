/**
 * Reaches a file of a pod without being led out of the pod.
 *
 * Agent, engine, courier and freezer run as root and name such a file /proc/PID/root/PATH. The kernel would follow an absolute
 * symbolic link in PATH from our root, and the pod can put a link there at any moment. So such a name is never given to the kernel.
 * PATH is walked one part at a time, each opened with O_PATH and O_NOFOLLOW in the descriptor of the part before. Links are read and
 * followed as the pod would follow them, and `..` ends at its root. The work is then done on /proc/self/fd/N, which stays the same
 * file whatever becomes of the name, and is short enough for a unix socket.
 *
 * A name carries its root with it, so it can be handed to another process, which pins it for itself. A name that is in no pod is an
 * administrator's and is used as it is.
 *
 * A pin keeps its mount busy, so it is held for one piece of work only. A walk takes some microseconds for each part.
 */
import { closeSync, constants, openSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { hasErrorCode } from "../../lib/failure.ts";

/** Refers to a file without opening it, so that neither a pipe nor a device in its place notices anything. */
export const O_PATH = 0o10_000_000;
const IN_POD = /^(\/proc\/\d+\/root)(\/.*)?$/s;
/** The kernel follows at most as many links. */
const LINKS_MAX = 40;
/** A walk holds a descriptor for each directory that it is in. */
const DEPTH_MAX = 64;
/** Links full of `a/..` could otherwise make one walk block the event loop for tens of thousands of steps. */
const STEPS_MAX = 256;

const pathOfDescriptor = (fd: number): string => `/proc/self/fd/${fd}`;

export class Pin {
  /** The name for people and for other processes. */
  readonly name: string;
  /** What to give the kernel, until the pin is closed. */
  readonly path: string;
  #fd: number | undefined;

  constructor(name: string, path = name, fd?: number) {
    this.name = name;
    this.path = path;
    this.#fd = fd;
  }

  /** Does one piece of work and closes the pin. */
  use<Result>(work: (path: string) => Result): Result {
    try {
      return work(this.path);
    } catch (error) {
      throw this.explain(error);
    } finally {
      this.close();
    }
  }

  /** As {@link use}, for work that goes on after it has returned. */
  async useUntilSettled<Result>(work: (path: string) => Promise<Result>): Promise<Result> {
    try {
      return await work(this.path);
    } catch (error) {
      throw this.explain(error);
    } finally {
      this.close();
    }
  }

  /** Puts the name into the message of an error, because the number of a descriptor tells people nothing. */
  explain(error: unknown): unknown {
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

/** The process through whose root a name leads; undefined for a name that is in no pod. */
export const findPodPid = (name: string): number | undefined =>
  IN_POD.test(name) ? Number(name.split("/")[2]) : undefined;

/** Pins the file that a name leads to: to open it, to connect to it or to look at it. In a pod the file has to exist. */
export function pinFile(name: string): Pin {
  const [, root, path = ""] = IN_POD.exec(name) ?? [];
  if (root === undefined) {
    return new Pin(name);
  }
  const { fd } = walkInRoot(root, path);
  return new Pin(name, pathOfDescriptor(fd), fd);
}

/**
 * Pins the directory of a name, to make or remove the entry in it. The entry itself may be a link at any time, so the pin is only for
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
 * Our name for a path of a process whose root we see as `root`, with the links resolved that it has now. A path that leads nowhere
 * is taken as it is. The name proves nothing: it has to be pinned for each use.
 */
export function nameInRoot(root: string, path: string): string {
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
 * Undefined if the entry is no link. A stat would tell that too, but on NFS it waits until the file's dirty pages are written.
 * If a link was pinned and then replaced, the pin still leads nowhere: the kernel does not follow a link behind a descriptor.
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
  /** The root, and what lies between it and the place that the walk has reached. */
  readonly #steps: Step[];
  #linksCount = 0;
  #stepsCount = 0;

  constructor(root: string) {
    this.#steps = [{ fd: openSync(root, O_PATH | constants.O_DIRECTORY), name: root }];
  }

  /** The last step is the caller's from then on. */
  follow(path: string): Step {
    this.#followParts(path);
    return this.#steps.pop() as Step;
  }

  close(): void {
    this.#goBackTo(0);
  }

  #followParts(path: string): void {
    for (const part of path.split("/")) {
      if (part === "..") {
        // Not the kernel's "..", which would lead out of the root.
        this.#goBackTo(Math.max(this.#steps.length - 1, 1));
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
    this.#goBackTo(target.startsWith("/") ? 1 : depth);
    this.#followParts(target);
  }

  #goBackTo(depth: number): void {
    for (const { fd } of this.#steps.splice(depth)) {
      closeSync(fd);
    }
  }
}
