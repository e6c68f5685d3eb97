import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { O_PATH } from "../../../platform/linux/pinned-path.ts";
import { usePodImage } from "./pod-image.ts";

const children: ChildProcess[] = [];
let path: string;

beforeEach(() => {
  path = join(mkdtempSync(join(tmpdir(), "pod-image-")), "disk.img");
});

afterEach(() => {
  children.splice(0).forEach((child) => child.kill("SIGKILL"));
  rmSync(join(path, ".."), { recursive: true });
});

function writeImage(identifier: string): Buffer {
  const image = Buffer.alloc(40_000, "x");
  image.write(identifier, 32_769);
  writeFileSync(path, image);
  return image;
}

/** Starts a process that has the file as its standard input. */
function holdOpen(file: string, flags: string | number = "r"): number {
  const fd = openSync(file, flags);
  const child = spawn("sleep", ["60"], { stdio: [fd, "ignore", "ignore"] });
  closeSync(fd);
  children.push(child);
  return child.pid ?? 0;
}

async function readImages(...pids: readonly number[]): Promise<readonly Buffer[]> {
  const images: Buffer[] = [];
  await usePodImage(pids, async ({ bytes, read }) => void images.push((await read(0)).subarray(0, bytes)));
  return images;
}

test.each(["CD001", "BEA01"])("a %s image is read once, past an ended process and the pod's sandbox", async (kind) => {
  const image = writeImage(kind);
  expect(await readImages(0, holdOpen("/dev/null"), holdOpen(path), holdOpen(path))).toEqual([image]);
});

test("a file that the pod only names is not read, because that needs no permission", async () => {
  writeImage("CD001");
  expect(await readImages(holdOpen(path, O_PATH))).toEqual([]);
});

test("a disk is no CD", async () => {
  writeImage("other");
  await expect(readImages(holdOpen(path))).rejects.toThrow("no CD or DVD image");
});
