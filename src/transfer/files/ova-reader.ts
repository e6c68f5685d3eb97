/** Reads the files of an OVA, or those next to an OVF descriptor, as vSphere's client exports them. */
import { findFileNamed } from "../core/file-names.ts";
import { ImageFailure } from "../core/image-failure.ts";
import { MANIFEST_BYTES_MAX, OVA_FILES_MAX, OVF_BYTES_MAX } from "../core/image-limits.ts";
import { type Digest, parseManifest } from "../core/ova-manifest.ts";
import { parseTarExtension, parseTarHeader, TAR_BLOCK_BYTES, type TarExtension, tarStride } from "../core/tar-index.ts";
import { decodeText, decodeUnchecked, TextFailure } from "../../lib/decode-text.ts";
import type { FileSource, FoundFile, ImageLocation } from "./file-source.ts";

export type PackageFile = { readonly name: string; readonly location: ImageLocation; readonly bytes: number };
export type OvfPackage = {
  /** As the user named it. */
  readonly path: string;
  readonly source: FileSource;
  readonly descriptor: PackageFile;
  readonly files: readonly PackageFile[];
};

/** Whether the file is a descriptor without an archive, whatever it is called. */
export function isDescriptor(head: Uint8Array): boolean {
  // One in UTF-16 without a byte order mark has a zero beside each character. It must be refused, and not taken for a raw disk.
  const text = decodeUnchecked(head).replaceAll(/\0(?!\0)/g, "");
  return /^\s*</.test(text) && /<([\w.-]+:)?Envelope\s/.test(text);
}

/** Throws an {@link ImageFailure}. */
export async function openArchive(source: FileSource, path: string, archive: FoundFile): Promise<OvfPackage> {
  const files = await listArchive(source, archive);
  const descriptors = files.filter(({ name }) => /[.]ovf$/i.test(name));
  const [descriptor] = descriptors;
  if (descriptor === undefined || descriptors.length > 1) {
    throw new ImageFailure(
      "FormatRefused",
      `it is an archive with ${descriptors.length} OVF descriptors, and an OVA has one`,
    );
  }
  return { path, source, descriptor, files };
}

/** Opens a descriptor and the files in its directory. */
export async function openOvfDirectory(source: FileSource, path: string, found: FoundFile): Promise<OvfPackage> {
  const describe = ({ name, path, bytes }: FoundFile): PackageFile => ({ name, location: { path }, bytes });
  const descriptor = describe(found);
  return { path, source, descriptor, files: [descriptor, ...(await source.listSiblings(found)).map(describe)] };
}

async function listArchive(source: FileSource, { path, bytes: fileBytes }: FoundFile): Promise<readonly PackageFile[]> {
  const files: PackageFile[] = [];
  let extension: TarExtension = {};
  for (let at = 0; at < fileBytes;) {
    const entry = parseTarHeader(await source.read(path, at, TAR_BLOCK_BYTES), extension);
    if (entry.tag === "end") {
      return files;
    }
    const offset = at + TAR_BLOCK_BYTES;
    if (offset + entry.bytes > fileBytes) {
      throw new ImageFailure("Damaged", "the archive is truncated; fetch it again").withSubcode("Truncated");
    }
    if (entry.tag === "pax" || entry.tag === "longName") {
      const content = await source.read(path, offset, Math.min(entry.bytes, OVF_BYTES_MAX));
      extension = { ...extension, ...parseTarExtension(entry.tag, content) };
    } else {
      extension = {};
    }
    if (entry.tag === "file") {
      addFile(files, {
        name: entry.name,
        location: { path, part: { offset, bytes: entry.bytes } },
        bytes: entry.bytes,
      });
    }
    at += tarStride(entry.bytes);
  }
  return files;
}

function addFile(files: PackageFile[], added: PackageFile): void {
  if (files.some(({ name }) => name === added.name)) {
    throw new ImageFailure("FormatRefused", `the archive holds ${added.name} twice`);
  }
  if (files.length >= OVA_FILES_MAX) {
    throw new ImageFailure("TooLarge", `the archive holds more than ${OVA_FILES_MAX} files`);
  }
  files.push(added);
}

export const readDescriptor = ({ source, descriptor }: OvfPackage): Promise<string> =>
  readTextFile(source, descriptor, OVF_BYTES_MAX);

/** Resolves a file reference of the descriptor. */
export function requireFile({ files, descriptor }: OvfPackage, name: string): PackageFile {
  const found = findFileNamed(files, name, descriptor);
  if (found === undefined) {
    const where = descriptor.location.part === undefined ? "beside it" : "in the archive";
    throw new ImageFailure("Damaged", `the OVF names ${JSON.stringify(name.slice(0, 80))}, which is not ${where}`);
  }
  return found;
}

async function readTextFile(
  source: FileSource,
  { name, location, bytes }: PackageFile,
  bytesMax: number,
): Promise<string> {
  if (bytes > bytesMax) {
    throw new ImageFailure("TooLarge", `${name} is longer than ${bytesMax} bytes`);
  }
  try {
    return decodeText(await source.read(location.path, location.part?.offset ?? 0, bytes));
  } catch (cause) {
    throw cause instanceof TextFailure
      ? new ImageFailure("FormatRefused", `${name} cannot be read (${cause.message})`, { cause })
      : cause;
  }
}

export type VerifyOptions = {
  readonly signal: AbortSignal;
  readonly print: (line: string) => void;
  /** Called with the progress of a file's verification, from 0 to 1. */
  readonly onProgress?: (name: string, fraction: number) => void;
};

/** Verifies every used file against the manifest, which must list it. Prints a warning if there is no manifest. */
export async function verifyChecksums(
  { path, source, descriptor, files }: OvfPackage,
  used: readonly PackageFile[],
  options: VerifyOptions,
): Promise<void> {
  const { print } = options;
  const isDescriptorManifest = ({ name }: PackageFile): boolean =>
    name === descriptor.name.replace(/([.]ovf)?$/i, ".mf");
  const inArchive = descriptor.location.part === undefined ? [] : files.filter(({ name }) => /[.]mf$/i.test(name));
  const manifest = files.find(isDescriptorManifest) ?? inArchive[0];
  if (manifest === undefined) {
    print(`${path} has no manifest: its files are not checked against checksums`);
    return;
  }
  const lines = parseManifest(await readTextFile(source, manifest, MANIFEST_BYTES_MAX));
  const digests = new Map(
    lines.flatMap(({ name, digest }) => {
      const file = findFileNamed(files, name, manifest);
      return file === undefined ? [] : [[file, digest] as const];
    }),
  );
  // All are looked up first, because hashing one disk may take an hour.
  const listed = [descriptor, ...used].map((file) => {
    const digest = digests.get(file);
    if (digest === undefined) {
      throw new ImageFailure("Damaged", `${file.name} is not in the manifest ${manifest.name}`).withSubcode(
        "NotInManifest",
      );
    }
    return { file, digest };
  });
  for (const { file, digest } of listed) {
    print(`checking ${file.name}`);
    if ((await hashFile(source, file, digest, options)) !== digest.hex) {
      throw new ImageFailure(
        "Damaged",
        `${file.name} does not match the manifest (${digest.algorithm}); fetch it again`,
      ).withSubcode("ChecksumMismatch");
    }
  }
}

const CHUNK_BYTES = 4 * 2 ** 20;

async function hashFile(
  source: FileSource,
  { name, location, bytes }: PackageFile,
  { algorithm }: Digest,
  { signal, onProgress }: VerifyOptions,
): Promise<string> {
  const hash = source.startHash(algorithm);
  const start = location.part?.offset ?? 0;
  for (let at = 0; at < bytes; at += CHUNK_BYTES) {
    signal.throwIfAborted();
    onProgress?.(name, at / bytes);
    hash.update(await source.read(location.path, start + at, Math.min(CHUNK_BYTES, bytes - at)));
  }
  return hash.digest("hex");
}
