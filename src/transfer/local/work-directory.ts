/** Converts images to raw disks before they are sent, and keeps the results for the next attempt. */
import { lstat, mkdir, rename, rm, stat, statfs, truncate, writeFile } from "node:fs/promises";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import type { SourceDisk } from "../files/image-search.ts";
import { formatImageBytes } from "../core/image-limits.ts";
import { assertQemuImg, encodeNode, parseProgress, READ_MEMORY_BYTES, readSecondsMax, runQemuImg } from "./qemu-img.ts";
import { CliFailure } from "../../lib/cli-failure.ts";

/** The space that is left free on the file system. */
const SPARE_BYTES = 256 * 2 ** 20;
/** The unit in which stat counts the blocks of a file. */
const BLOCK_BYTES = 512;

export type RawDisk = {
  readonly path: string;
  /** Whether it is a temporary file that is removed after use. */
  readonly isOwned: boolean;
};

/** Rejects a directory that others can write to, because its files are trusted as the results of an earlier attempt. */
export async function openWorkDirectory(given: string | undefined): Promise<string> {
  const { uid } = userInfo();
  const path = given ?? join(tmpdir(), `twinrun-${uid}`);
  await mkdir(path, { recursive: true, mode: 0o700 });
  const found = await lstat(path);
  const isOwned = uid < 0 || (found.uid === uid && (found.mode & 0o022) === 0);
  if (!found.isDirectory() || !isOwned) {
    throw new CliFailure("Refused", `others may write to ${path}: name a directory of your own with --work-dir`);
  }
  return path;
}

const isRawFile = ({ header, location }: SourceDisk): boolean =>
  header.format === "raw" && location !== undefined && location.part === undefined;

const rawPathOf = (directory: string, { identity }: SourceDisk): string => join(directory, `${identity}.raw`);

/**
 * Preflight check: disks are converted and sent in sequence, so a problem with the last would otherwise appear only at
 * the end. Space used by an earlier attempt counts as free.
 */
export async function assertConvertible(
  disks: readonly SourceDisk[],
  directory: string,
  signal: AbortSignal,
): Promise<void> {
  const images = disks.filter((disk) => disk.location !== undefined && !isRawFile(disk));
  const cached = await Promise.all(images.map((disk) => stat(rawPathOf(directory, disk)).catch(() => undefined)));
  const pending = images.filter((_, index) => cached[index] === undefined);
  if (pending.length > 0) {
    const parts = await Promise.all(
      pending.map((disk) => stat(`${rawPathOf(directory, disk)}.part`).catch(() => undefined)),
    );
    const cachedBytes = [...cached, ...parts].reduce((total, file) => total + (file?.blocks ?? 0) * BLOCK_BYTES, 0);
    await assertFreeSpace(directory, Math.max(...pending.map(({ contentBytes }) => contentBytes)), cachedBytes);
    await assertQemuImg(signal);
  }
}

export type Conversion = {
  readonly disk: SourceDisk;
  readonly directory: string;
  readonly signal: AbortSignal;
  readonly onPercent: (percent: number) => void;
};

/** Returns the disk as a raw file: the original if it is raw, else a cached or new conversion. */
export async function provideRawDisk({ disk, directory, signal, onPercent }: Conversion): Promise<RawDisk> {
  const { location, header, contentBytes } = disk;
  if (location !== undefined && isRawFile(disk)) {
    return { path: location.path, isOwned: false };
  }
  const path = rawPathOf(directory, disk);
  const before = await stat(path).catch(() => undefined);
  if (before?.size === header.virtualBytes) {
    return { path, isOwned: true };
  }
  const part = `${path}.part`;
  await rm(part, { force: true });
  if (location === undefined) {
    await writeFile(part, "", { mode: 0o600 });
    await truncate(part, header.virtualBytes);
    await rename(part, path);
    return { path, isOwned: true };
  }
  await assertFreeSpace(directory, contentBytes);
  await runQemuImg({
    cpuSeconds: readSecondsMax(header.virtualBytes),
    memoryBytes: READ_MEMORY_BYTES,
    signal,
    args: ["convert", "-p", "-O", "raw", "-S", "64k", encodeNode(location, header.format), part],
    onOutput: (text) => {
      const percent = parseProgress(text);
      if (percent !== undefined) {
        onPercent(percent);
      }
    },
  });
  await rename(part, path);
  return { path, isOwned: true };
}

async function assertFreeSpace(directory: string, bytes: number, freedBytes = 0): Promise<void> {
  const { bavail, bsize } = await statfs(directory);
  if (bavail * bsize + freedBytes < bytes + SPARE_BYTES) {
    throw new CliFailure(
      "Refused",
      `${directory} has space for ${formatImageBytes(bavail * bsize)}, and the disk needs ${formatImageBytes(bytes + SPARE_BYTES)}: ` +
        "name another directory with --work-dir",
    );
  }
}

export async function removeRawDisk({ path, isOwned }: RawDisk): Promise<void> {
  if (isOwned) {
    await rm(path, { force: true });
  }
}
