/**
 * Local import files. After the checks of image-search.ts, qemu-img inspects them again under resource limits. Nothing
 * is retained or sent.
 */
import { createHash } from "node:crypto";
import { mkdtemp, open, readdir, readFile, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import type { FileSource, FoundFile } from "../files/file-source.ts";
import {
  checkImages,
  type FoundDisk,
  type ImageSource,
  type InspectOptions,
  searchImages,
  type SourceDisk,
} from "../files/image-search.ts";
import type { VerifyOptions } from "../files/ova-reader.ts";
import { ImageFailure } from "../core/image-failure.ts";
import { assertExpansionRatio, assertReport, parseContentBytes } from "../core/image-report.ts";
import {
  queryQemuImg,
  assertQemuImg,
  encodeNode,
  INSPECT_LIMITS,
  readSecondsMax,
  runQemuImg,
  READ_MEMORY_BYTES,
} from "./qemu-img.ts";
import { readDiskTraits } from "../files/traits-reader.ts";
import type { DiskTraits } from "../core/disk-traits.ts";
import type { FileRange } from "../core/image-layout.ts";

const IS_DIRECTORY = "it is a directory: name the OVF or the disks in it";

async function findLocal(given: string): Promise<FoundFile> {
  const path = resolve(given);
  const found = await stat(given);
  if (!found.isFile()) {
    throw new ImageFailure("FormatRefused", found.isDirectory() ? IS_DIRECTORY : "it is not a file");
  }
  return { name: basename(path), path, bytes: found.size, modifiedMs: found.mtimeMs };
}

export const localFiles: FileSource = {
  find: findLocal,
  // Symlinks are skipped: one could leak any local file into the guest.
  listSiblings: async ({ name, path }) => {
    const all = await readdir(dirname(path), { withFileTypes: true });
    const others = all.filter((each) => each.isFile() && each.name !== name);
    return Promise.all(others.map((each) => findLocal(join(dirname(path), each.name))));
  },
  read: async (path, offset, bytes) => {
    const file = await open(path, "r");
    try {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(bytes), 0, bytes, offset);
      return buffer.subarray(0, bytesRead);
    } finally {
      await file.close();
    }
  },
  startHash: (algorithm) => createHash(algorithm),
};

/** Reads headers and descriptors. Throws a CliFailure that names the file. */
export const findImages = (paths: readonly string[], options: InspectOptions): Promise<ImageSource> =>
  searchImages(localFiles, paths, options);

/** Returns the traits of each disk. Throws a CliFailure if qemu-img is missing. */
export const readLocalTraits = (
  { disks }: ImageSource,
  signal: AbortSignal,
): Promise<readonly (DiskTraits | undefined)[]> =>
  Promise.all(disks.map((disk) => readDiskTraits(disk, (at, bytes) => readRange(disk, { at, bytes }, signal))));

async function readRange(
  { location, header }: FoundDisk,
  { at, bytes }: FileRange,
  signal: AbortSignal,
): Promise<Uint8Array | undefined> {
  if (location === undefined || header.format === "raw") {
    return location && localFiles.read(location.path, (location.part?.offset ?? 0) + at, bytes);
  }
  // qemu-img cannot write to a pipe.
  const directory = await mkdtemp(join(tmpdir(), "twinrun-range-"));
  try {
    const [node, path] = [encodeNode(location, header.format, { at, bytes }), join(directory, "range")];
    await runQemuImg({ ...INSPECT_LIMITS, signal, args: ["convert", "-O", "raw", node, path] });
    return await readFile(path);
  } finally {
    await rm(directory, { recursive: true });
  }
}

/** Verifies the content. Throws a CliFailure that names the file. */
export async function inspectImages(source: ImageSource, options: VerifyOptions): Promise<readonly SourceDisk[]> {
  if (source.disks.some(({ header }) => header.format !== "raw")) {
    await assertQemuImg(options.signal); // Checksums come first, and take long.
  }
  return checkImages(source, options, (disk) => readContentBytes(disk, options.signal));
}

/** The header was validated first, so qemu-img never opens a rejected image. */
async function readContentBytes({ location, header, fileBytes }: FoundDisk, signal: AbortSignal): Promise<number> {
  if (location === undefined || header.format === "raw") {
    return fileBytes;
  }
  const node = encodeNode(location, header.format);
  const limits = { ...INSPECT_LIMITS, signal };
  assertReport(await queryQemuImg({ ...limits, args: ["info", "--output=json", node] }), header);
  if (header.allocatedBytes !== undefined) {
    assertExpansionRatio(fileBytes, header.allocatedBytes);
    return header.allocatedBytes;
  }
  const measured = await queryQemuImg({ ...limits, args: ["measure", "--output=json", "-O", "qcow2", node] });
  const contentBytes = parseContentBytes(measured, fileBytes);
  // qemu-img has no check for a VHD, but compares its table with the file's length when it opens it.
  if (header.format !== "vhd") {
    await assertIntact(node, contentBytes, signal);
  }
  return contentBytes;
}

/** A truncated part would otherwise be read as zeros. Leaked clusters (status 3) only waste space. */
async function assertIntact(node: string, contentBytes: number, signal: AbortSignal): Promise<void> {
  const limits = { cpuSeconds: readSecondsMax(contentBytes), memoryBytes: READ_MEMORY_BYTES };
  await queryQemuImg({ ...limits, signal, args: ["check", "--output=json", node] }).catch((error: unknown) => {
    if (error instanceof ImageFailure && error.detail.code === "Damaged") {
      const remedy = "fetch it again, or repair a copy of it";
      throw new ImageFailure("Damaged", `it is truncated or damaged: ${error.message}; ${remedy}`, { cause: error });
    }
    throw error;
  });
}
