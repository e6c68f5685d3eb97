/** The browser reads and writes images without qemu-img. Here the same code is compared with the real qemu-img. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { localFiles } from "../../src/transfer/local/image-source.ts";
import type { FileSource } from "../../src/transfer/files/file-source.ts";
import { ImageDisk } from "../../src/transfer/files/image-disk.ts";
import { searchImages } from "../../src/transfer/files/image-search.ts";
import { assembleImage, encodeImageChunk } from "../../src/transfer/files/image-writing.ts";
import type { ImageFormat } from "../../src/transfer/core/image-header.ts";
import { encodeQcow2Start } from "../../src/transfer/core/qcow2-writer.ts";
import { present } from "../../src/lib/assert.ts";
import { Failure } from "../../src/lib/failure.ts";

const KIB = 1024;
const MIB = 2 ** 20;
const BLOCK = 4 * MIB;
const { signal } = new AbortController();

/** It spans two tables of a VMDK, has an extent across two blocks, and ends within a cluster. */
const disk = Buffer.alloc(33 * MIB + 3 * 512);
disk.fill("text that can be packed ", 512, 200 * KIB);
randomBytes(150 * KIB).copy(disk, BLOCK - 70 * KIB);
disk.fill("the end", disk.length - 70 * KIB);

let directory: string;
const file = (name: string): string => join(directory, name);
const run = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: "utf8", cwd: directory });

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-tables-"));
  writeFileSync(file("disk.raw"), disk);
});
afterAll(() => {
  rmSync(directory, { recursive: true });
});

function convert(options: string): Buffer {
  run("qemu-img", "convert", "-f", "raw", "-O", ...options.split(" "), "disk.raw", "image");
  return readFileSync(file("image"));
}

/** Opens and checks an image as a page does. */
async function open(image: Buffer): Promise<ImageDisk> {
  const files: FileSource = {
    ...localFiles,
    find: (path) => Promise.resolve({ name: path, path, bytes: image.length, modifiedMs: 0 }),
    read: (_path, offset, bytes) => Promise.resolve(image.subarray(offset, offset + bytes)),
  };
  const { disks } = await searchImages(files, ["image"], {
    expectedFormat: undefined,
    virtualBytesMax: undefined,
    configuration: undefined,
  });
  const opened = await ImageDisk.open(files, present(disks[0], "a disk"));
  await opened.measure(signal);
  return opened;
}

async function readAll(image: Buffer): Promise<Buffer> {
  const opened = await open(image);
  const content = Buffer.alloc(opened.bytes);
  for (let at = 0; at < opened.bytes; at += BLOCK) {
    content.set((await opened.read(at, Math.min(BLOCK, opened.bytes - at))) ?? [], at);
  }
  return content;
}

async function write(format: ImageFormat, content: Buffer): Promise<Buffer> {
  const blocks = Array.from({ length: Math.ceil(content.length / BLOCK) }, (_, index) =>
    content.subarray(index * BLOCK, (index + 1) * BLOCK),
  );
  const zeros = Buffer.alloc(BLOCK);
  const chunks = blocks.flatMap((block, index) =>
    block.equals(zeros.subarray(0, block.length)) ? [] : [encodeImageChunk(format, index * BLOCK, block)],
  );
  return Buffer.from(await assembleImage(format, content.length, await Promise.all(chunks)).arrayBuffer());
}

describe("an image written by qemu-img is read as its source disk", () => {
  test.each([
    "qcow2",
    "qcow2 -o compat=0.10",
    "qcow2 -c",
    "qcow2 -c -o cluster_size=512",
    "qcow2 -c -o cluster_size=2M",
    "qcow2 -o extended_l2=on,cluster_size=128k",
    "qcow2 -c -o extended_l2=on",
    "vmdk",
    "vmdk -o subformat=streamOptimized",
  ])("%s", async (options) => {
    const image = convert(options);
    expect((await readAll(image)).equals(disk)).toBe(true);
    await expect(open(image.subarray(0, Math.floor(image.length * 0.6)))).rejects.toMatchObject({
      detail: { code: "Damaged" },
    });
  });

  test.each([
    { format: "qcow2", options: "qcow2" },
    { format: "qcow2", options: "qcow2 -o extended_l2=on" },
    { format: "vmdk", options: "vmdk -o zeroed_grain=on" },
  ])("$options with clusters that were made zeros afterwards", async ({ format, options }) => {
    convert(options);
    run("qemu-io", "-f", format, "-c", "write -z 64k 68k", "image");
    const expected = Buffer.from(disk).fill(0, 64 * KIB, 132 * KIB);
    expect((await readAll(readFileSync(file("image")))).equals(expected)).toBe(true);
  });
});

describe("rejected images", () => {
  test("zstd, with a workaround", async () => {
    await expect(open(convert("qcow2 -c -o compression_type=zstd"))).rejects.toThrow(/zstd.*kubectl twinrun import/);
  });

  test("a stream without its footer", async () => {
    await expect(open((await write("vmdk", disk)).subarray(0, -1_024))).rejects.toMatchObject({
      detail: { code: "Damaged" },
    });
  });

  test("a table that repeats one cluster, and a directory that repeats one table", async () => {
    const start = Buffer.from(encodeQcow2Start(2 ** 40, [0]));
    const image = Buffer.concat([start, Buffer.alloc(64 * KIB, 1)]);
    const [directoryAt, tableAt] = [64 * KIB, start.length - 64 * KIB];
    image.fill(start.subarray(tableAt, tableAt + 8), tableAt, start.length);
    image.fill(start.subarray(directoryAt, directoryAt + 8), directoryAt, directoryAt + 8 * 4);
    await expect(open(image)).rejects.toMatchObject({ detail: { code: "TooLarge" } });
    image.fill(start.subarray(directoryAt, directoryAt + 8), directoryAt, directoryAt + 8 * 2_048);
    await expect(open(image)).rejects.toMatchObject({ detail: { code: "Damaged" } });
  });

  test.each(["qcow2 -c", "vmdk -o subformat=streamOptimized"])(
    "any byte of the header of %s may be wrong: it is read, or rejected with a message",
    async (options) => {
      const image = convert(options);
      const unexpected: unknown[] = [];
      for (let at = 0; at < 104; at += 1) {
        const right = image.readUInt8(at);
        for (const wrong of [0, 0xff].filter((value) => value !== right)) {
          image.writeUInt8(wrong, at);
          await open(image).catch((error: unknown) =>
            error instanceof Failure ? 0 : unexpected.push([at, wrong, error]),
          );
        }
        image.writeUInt8(right, at);
      }
      expect(unexpected).toEqual([]);
    },
  );
});

describe("a written image is valid for qemu-img, contains the disk, and can be read back", () => {
  test.each(["qcow2", "vmdk", "raw"] as const)("%s", async (format) => {
    for (const content of [disk, Buffer.alloc(MIB)]) {
      const image = await write(format, content);
      writeFileSync(file("written"), image);
      writeFileSync(file("expected"), content);
      expect(format === "raw" ? "No errors" : run("qemu-img", "check", "-f", format, "written")).toContain("No errors");
      expect(run("qemu-img", "compare", "-f", format, "-F", "raw", "written", "expected")).toBe(
        "Images are identical.\n",
      );
      expect((format === "raw" ? image : await readAll(image)).equals(content)).toBe(true);
    }
  });

  test("the tables of a qcow2 file with more clusters than one cluster can count", () => {
    const clusters = Array.from({ length: 70_000 }, (_, index) => index * 3);
    const start = encodeQcow2Start(2 ** 34, clusters);
    writeFileSync(file("large"), start);
    run("truncate", "--size", String(start.length + clusters.length * 64 * KIB), "large");
    expect(run("qemu-img", "check", "-f", "qcow2", "large")).toMatch(/No errors[^]*70000\/262144/);
  });
});
