/** File and socket operations that are safe for root on a pod's paths. Each uses a pin (pinned-path.ts). */
import { errorMonitor, type EventEmitter } from "node:events";
import {
  closeSync,
  constants,
  fchownSync,
  mkdirSync,
  openSync,
  readlinkSync,
  readSync,
  type Stats,
  statSync,
  unlinkSync,
} from "node:fs";
import { connect, type Server, Socket } from "node:net";
import { hasErrorCode } from "../../lib/failure.ts";
import { type Pin, pinDescriptor, pinEntry, pinFile } from "./pinned-path.ts";

/** Connects to a unix socket. Every failure comes as the socket's `error`, as with Node's `connect`. */
export function connectPinned(name: string): Socket {
  try {
    const pin = pinFile(name);
    // The system call is made before `connect` returns, so the pin need not last longer.
    const socket = pin.use((path) => connect({ path }));
    (socket as EventEmitter).on(errorMonitor, (error: unknown) => pin.annotateError(error));
    return socket;
  } catch (error) {
    return new Socket().destroy(error as Error);
  }
}

/**
 * Makes `server` listen on a unix socket that every user may connect to. Close the pin after the server, which removes
 * the socket by it.
 */
export async function listenPinned(server: Server, name: string): Promise<Pin> {
  removeEntry(name);
  const pin = pinEntry(name);
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    // Not chmod afterwards: in a directory that QEMU may write to, the name could lead to another file by then.
    const umask = process.umask(0o111);
    server.listen(pin.path, resolve);
    process.umask(umask);
  }).catch((error: unknown) => {
    server.close();
    pin.close();
    throw pin.annotateError(error);
  });
  return pin;
}

/** Undefined if the path does not resolve. */
export function statPinned(name: string): Stats | undefined {
  try {
    return pinFile(name).use((path) => statSync(path));
  } catch {
    return undefined;
  }
}

/** Reads a regular file only: a pipe in its place would block this process, and a device might never end. */
export function readPinned(name: string, bytesMax: number): Buffer {
  return pinFile(name).use((path) => {
    const found = statSync(path);
    if (!found.isFile() || found.size > bytesMax) {
      throw new Error(`${path} is not a regular file of at most ${bytesMax} bytes`);
    }
    return readStart(path, found.size);
  });
}

/** Reads the first `bytes` of a regular file of any size. */
export function readPinnedStart(name: string, bytes: number): Buffer {
  return pinFile(name).use((path) => {
    if (!statSync(path).isFile()) {
      throw new Error(`${path} is not a regular file`);
    }
    return readStart(path, bytes);
  });
}

function readStart(path: string, bytes: number): Buffer {
  const content = Buffer.allocUnsafe(bytes);
  // Without O_NONBLOCK the open waits for up to 45 s while the file's owner holds a lease on it.
  const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    return content.subarray(0, readSync(fd, content));
  } finally {
    closeSync(fd);
  }
}

/** Removes an entry without following a symlink. Ignores a missing entry. */
export function removeEntry(name: string): void {
  try {
    pinEntry(name).use(unlinkSync);
  } catch (error) {
    if (!hasErrorCode(error, "ENOENT")) {
      throw error;
    }
  }
}

/** Creates a private directory for the owner, or chowns an existing one. Rejects a symlink. */
export function ensureOwnedDirectory(name: string, { uid, gid }: { readonly uid: number; readonly gid: number }): void {
  pinEntry(name).use((path) => {
    try {
      mkdirSync(path, { mode: 0o700 });
    } catch (error) {
      if (!hasErrorCode(error, "EEXIST")) {
        throw error;
      }
    }
    const fd = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    try {
      fchownSync(fd, uid, gid);
    } finally {
      closeSync(fd);
    }
  });
}

/** Opens /proc/PID/fd/N for reading and writing; undefined if it is not the file with that link text any more. */
export function reopenDescriptor(name: string, link: string): number | undefined {
  return pinDescriptor(name).use((path) =>
    readlinkSync(path) === link && statSync(path).isFile()
      ? openSync(path, constants.O_RDWR | constants.O_NONBLOCK)
      : undefined,
  );
}
