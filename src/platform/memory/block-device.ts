/**
 * Block devices as VM disks: size and direct reads.
 *
 * Reads bypass the page cache because QEMU writes with O_DIRECT and, with io=native, asynchronously. When such a write
 * completes, the kernel invalidates the cached range again for files, but not for block devices. Data cached during the
 * write would stay stale forever.
 */
import { constants, fstatSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { pinDisk } from "../linux/pod-descriptors.ts";
import { check, addressOf, ioctl, posixFadvise } from "./libc.ts";

/** Every device accepts this alignment of buffer, offset and length, except at its very end. */
const ALIGNMENT = 4096;
const BLKGETSIZE64 = 0x80081272;
const BLKFLSBUF = 0x1261;
const NO_ARGUMENT = new Uint8Array(8);

export type OpenedDisk = { readonly file: FileHandle; readonly bytes: number; readonly isDevice: boolean };

/** Opens a disk for reading while a running QEMU writes to it. A block device is read with O_DIRECT. */
export async function openForReading(name: string): Promise<OpenedDisk> {
  return pinDisk(name).useUntilSettled(openUncached);
}

async function openUncached(path: string): Promise<OpenedDisk> {
  const file = await open(path, "r");
  const stat = await file.stat();
  if (!stat.isBlockDevice()) {
    return { file, bytes: stat.size, isDevice: false };
  }
  await file.close();
  const direct = await open(path, constants.O_RDONLY | constants.O_DIRECT);
  return { file: direct, bytes: readDeviceBytes(direct.fd), isDevice: true };
}

/**
 * Opens a disk for reading and writing underneath a waiting QEMU, and drops its cached pages. The cached pages of a
 * device may be older than the device. Those of a file or a device may also be the only copy of a failed write, which
 * the kernel reports once and then treats as written.
 */
export async function openForWriting(name: string, flags: "r+" | "r" = "r+"): Promise<OpenedDisk> {
  const file = await pinDisk(name).useUntilSettled((path) => open(path, flags));
  const stat = await file.stat();
  if (!stat.isBlockDevice()) {
    const DONT_NEED = 4;
    // SAFETY: integers only. The call is only advice: pages that still have to be written stay in the cache.
    posixFadvise(file.fd, 0, 0, DONT_NEED);
    return { file, bytes: stat.size, isDevice: false };
  }
  // SAFETY: the argument is not used.
  check(ioctl(file.fd, BLKFLSBUF, NO_ARGUMENT), "BLKFLSBUF", "run as root");
  return { file, bytes: readDeviceBytes(file.fd), isDevice: true };
}

/** The present length of the file or device, which may have been expanded since it was opened. */
export const measureDisk = ({ file, isDevice }: Omit<OpenedDisk, "bytes">): number =>
  isDevice ? readDeviceBytes(file.fd) : fstatSync(file.fd).size;

function readDeviceBytes(fd: number): number {
  const bytes = new BigUint64Array(1);
  // SAFETY: the kernel writes 8 bytes into the array, which lives until the call returns.
  check(ioctl(fd, BLKGETSIZE64, bytes), "BLKGETSIZE64", "the path has to be a block device");
  return Number(bytes[0]);
}

/** Returns a buffer that is aligned for direct reads from a device. It is not zeroed. */
export function allocateAligned(
  bytes: number,
  allocate = (size: number): Buffer => Buffer.allocUnsafeSlow(size),
): Buffer {
  const allocation = allocate(bytes + ALIGNMENT);
  const start = (ALIGNMENT - Number(addressOf(allocation) % BigInt(ALIGNMENT))) % ALIGNMENT;
  return allocation.subarray(start, start + bytes);
}
