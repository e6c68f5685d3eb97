/**
 * The boundary between an engine and a pod's QEMU, which may be faulty or hostile. Every mapping of its memory and every duplicate
 * of its descriptors is made here, and a lint rule keeps it that way.
 *
 * An access beyond the end of a mapped file kills this process, so a file must be sealed against shrinking. A duplicate shares its
 * flags with the pod, which can clear O_NONBLOCK at any time. So each call on one asks the kernel itself not to block.
 */
import { closeSync, fstatSync, readlinkSync } from "node:fs";
import { Failure } from "../../lib/failure.ts";
import {
  cannotShrink,
  type LargeMapping,
  openDuplicate,
  openLargeMapping,
  openMapping,
  SystemCallFailure,
  watchReadable,
} from "./libc.ts";
import { readNoWait, signalNoWait, writeNoWait } from "./no-wait.ts";

export class PodRefusal extends Failure<{ readonly code: "PodRefused" }> {
  constructor(cause: string) {
    super({ code: "PodRefused" }, `QEMU ${cause}: replace this replica, or restart the VM`);
  }
}

/** Enough for the dirty log of 8 TiB of memory. Pages that the pod has left as holes are charged to the process that reads them. */
const MAPPED_BYTES_MAX = 288 * 2 ** 20;
/** The device number of /dev/net/tun: major 10, minor 200. */
export const TUN_DEVICE = (10 << 8) | 200;

/** Maps the start of a memfd; undefined if it is too short or could shrink. The result is valid until `opened` is disposed of. */
export function mapPodFile(fd: number, bytes: number, opened: DisposableStack): ArrayBuffer | undefined {
  const isSafe = bytes <= MAPPED_BYTES_MAX && cannotShrink(fd, bytes);
  return isSafe ? opened.adopt(openMapping(fd, bytes), (mapping) => mapping.close()).bytes : undefined;
}

/** Maps a block of the guest's memory; undefined if its file could shrink. The caller limits the pages that it accesses. */
export const mapPodRam = (fd: number, offset: number, bytes: number): LargeMapping | undefined =>
  cannotShrink(fd, offset + bytes) ? openLargeMapping(fd, offset, bytes) : undefined;

type DescriptorKind = "eventfd" | "userfaultfd" | "tap";

function isOfKind(fd: number, kind: DescriptorKind): boolean {
  if (kind !== "tap") {
    return readlinkSync(`/proc/self/fd/${fd}`) === `anon_inode:[${kind}]`;
  }
  const stats = fstatSync(fd);
  return stats.isCharacterDevice() && stats.rdev === TUN_DEVICE;
}

function findDuplicate(pidfd: number, fdInQemu: number): number | undefined {
  try {
    return openDuplicate(pidfd, fdInQemu);
  } catch (error) {
    if (error instanceof SystemCallFailure && error.detail.error === "EBADF") {
      return undefined;
    }
    throw error;
  }
}

/** A duplicate of a descriptor of QEMU. The duplicate is checked, because QEMU can reuse the number at any time. */
export class PodDescriptor implements Disposable {
  /** For calls that neither read nor write, such as ioctl. */
  readonly fd: number;

  private constructor(fd: number) {
    this.fd = fd;
  }

  /** Undefined if QEMU's descriptor is closed, or of another kind. */
  static find(pidfd: number, fdInQemu: number, kind: DescriptorKind): PodDescriptor | undefined {
    const fd = findDuplicate(pidfd, fdInQemu);
    if (fd === undefined) {
      return undefined;
    }
    if (isOfKind(fd, kind)) {
      return new PodDescriptor(fd);
    }
    closeSync(fd);
    return undefined;
  }

  /** For a descriptor that the shim names. */
  static open(pidfd: number, fdInQemu: number, kind: DescriptorKind): PodDescriptor {
    const found = PodDescriptor.find(pidfd, fdInQemu, kind);
    if (found === undefined) {
      throw new PodRefusal(`names descriptor ${fdInQemu}, which is no ${kind}`);
    }
    return found;
  }

  /** Returns false if there is nothing to read. */
  read(target: Uint8Array): boolean {
    return readNoWait(this.fd, target) >= 0;
  }

  write(data: Uint8Array): "written" | "full" | "failed" {
    return writeNoWait(this.fd, data);
  }

  /** Wakes whoever waits for this eventfd. */
  signal(): void {
    signalNoWait(this.fd);
  }

  /** Calls back whenever this eventfd was signalled. Close the result first. */
  watch(callback: () => void): ReturnType<typeof watchReadable> {
    const count = new Uint8Array(new ArrayBuffer(8));
    return watchReadable(this.fd, () => {
      this.read(count);
      callback();
    });
  }

  [Symbol.dispose](): void {
    closeSync(this.fd);
  }
}

/** Calls back whenever the shim has signalled its eventfd, until `opened` is disposed of. */
export function watchPodEventfd(pidfd: number, fd: number, opened: DisposableStack, callback: () => void): void {
  const watcher = opened.use(PodDescriptor.open(pidfd, fd, "eventfd")).watch(callback);
  opened.defer(() => watcher.close());
}
