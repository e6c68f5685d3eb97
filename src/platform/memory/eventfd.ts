/** The eventfds through which the engine and the shim wake each other. */
import { closeSync, readlinkSync, writeSync } from "node:fs";
import { openDuplicate, readNonblocking, watchReadable } from "./libc.ts";

const ONE = new BigUint64Array([1n]);

/** Checks the kind of file, because the pod names the descriptor and must not make this process write to any other. */
export function duplicateEventfd(pidfd: number, fd: number): number {
  const own = openDuplicate(pidfd, fd);
  if (readlinkSync(`/proc/self/fd/${own}`) !== "anon_inode:[eventfd]") {
    closeSync(own);
    throw new Error(`the shim names descriptor ${fd}, which is no eventfd: replace this replica, or restart the VM`);
  }
  return own;
}

/** Calls back whenever the shim has signalled its descriptor `fd`, until `opened` is disposed of. */
export function watchEventfd(pidfd: number, fd: number, opened: DisposableStack, callback: () => void): void {
  const own = opened.adopt(duplicateEventfd(pidfd, fd), closeSync);
  const count = Buffer.alloc(8);
  const watcher = watchReadable(own, () => {
    // SAFETY: the buffer has the 8 bytes that are read.
    readNonblocking(own, count, count.length);
    callback();
  });
  opened.defer(() => watcher.close());
}

export function signalEventfd(fd: number): void {
  writeSync(fd, ONE);
}
