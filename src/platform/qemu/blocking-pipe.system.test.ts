/** The pipe against a writer that is a process of its own and, like QEMU, blocks. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, unlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { BlockingPipe, releaseWriterUntil } from "./blocking-pipe.ts";

let directory: string;
let path: string;
let pipe: BlockingPipe;

/** Writes so many bytes and ends; resolves with its exit status. */
function write(bytes: number): { readonly ended: Promise<number | null>; readonly isDone: () => boolean } {
  const writer = spawn("sh", ["-c", `head -c ${bytes} /dev/zero | tr '\\0' x >"$0"`, path], { stdio: "ignore" });
  const ended = new Promise<number | null>((resolve) => writer.once("exit", resolve));
  return { ended, isDone: () => writer.exitCode !== null };
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-pipe-"));
  path = join(directory, "fifo");
  writeFileSync(path, "something of a name that is taken");
  pipe = await BlockingPipe.create(path, 0o600);
});

afterEach(() => {
  pipe.close();
  rmSync(directory, { recursive: true });
});

describe.each([
  [4097, 4096],
  [65_536, 32_768],
  [262_145, 262_144],
  [3_000_000, 1_048_576],
])("a writer of %i bytes", (bytes, capacity) => {
  test("is held until it is drained, again and again", async () => {
    for (let round = 0; round < 4; round++) {
      const isSmallest = round % 2 === 0;
      expect(pipe.limitCapacity(isSmallest ? 0 : bytes - 1)).toBe(isSmallest ? 4096 : capacity);
      const opened = pipe.opened();
      const writer = write(bytes);
      await opened;
      await sleep(30);
      expect(writer.isDone()).toBe(false);
      const target = Buffer.alloc(bytes);
      expect(await pipe.drain(target, 10_000)).toBe(bytes);
      expect(target.every((byte) => byte === 0x78)).toBe(true);
      expect(await writer.ended).toBe(0);
    }
  });
});

test("more than fits is counted, not kept", async () => {
  const opened = pipe.opened();
  const writer = write(200_000);
  await opened;
  const target = Buffer.alloc(1000);
  expect(await pipe.drain(target, 10_000)).toBe(200_000);
  expect(target.every((byte) => byte === 0x78)).toBe(true);
  expect(await writer.ended).toBe(0);
});

test("a writer that does not finish times out", async () => {
  const opened = pipe.opened();
  const writer = spawn("sh", ["-c", 'exec 3>"$0"; exec sleep 60', path], { stdio: "ignore" });
  await opened;
  await expect(pipe.drain(Buffer.alloc(10), 50)).rejects.toMatchObject({ detail: { code: "WriterTooSlow" } });
  writer.kill("SIGKILL");
});

test("waiting for a writer can be ended", async () => {
  const opened = pipe.opened();
  await pipe.wake(opened);
  expect(await pipe.drain(Buffer.alloc(0), 1000)).toBe(0);
});

/** Until a thread of this process waits for the FIFO's other end: a busy host may take its time to start it. */
async function waitUntilOpening(): Promise<void> {
  const threads = "/proc/self/task";
  const isOpening = (tid: string): boolean => /partner/.test(readFileSync(`${threads}/${tid}/wchan`, "utf8"));
  while (!readdirSync(threads).some(isOpening)) {
    await sleep(5);
  }
}

test("a wait for a writer is ended also when the FIFO's path has gone", async () => {
  const opened = pipe.opened();
  await waitUntilOpening();
  unlinkSync(path);
  await pipe.wake(opened);
});

test("a writer left waiting by a dead process is released", async () => {
  pipe.close();
  spawn("mkfifo", [path]);
  while (!existsSync(path)) {
    await sleep(5);
  }
  const marker = join(directory, "marker");
  const script = 'echo >"$1"; exec head -c 200000 /dev/zero >"$0"';
  const writer = spawn("sh", ["-c", script, path, marker], { stdio: "ignore" });
  const ended = new Promise<unknown>((resolve) =>
    writer.once("exit", (status, signal) => {
      resolve(status ?? signal);
    }),
  );
  while (!existsSync(marker) || !/ \(sh\) S /.test(readFileSync(`/proc/${writer.pid ?? -1}/stat`, "utf8"))) {
    await sleep(5);
  }
  await sleep(20);
  expect(writer.exitCode).toBeNull();
  expect(await releaseWriterUntil(path, ended)).not.toBe(0); // Its reader is gone again: the write fails.
  expect(await releaseWriterUntil(path, write(200_000).ended)).not.toBe(0); // This one opens after the first attempt.
  expect(await releaseWriterUntil(join(directory, "missing"), Promise.resolve("answer"))).toBe("answer");
  pipe = await BlockingPipe.create(path, 0o600);
});

test("an unusable path is reported", async () => {
  const nowhere = BlockingPipe.create(join(directory, "no", "folder"), 0o600);
  await expect(nowhere).rejects.toMatchObject({ detail: { code: "FifoUnusable" } });
});

test("a writer that fits is not held, and a capacity that the kernel refuses is not reported", async () => {
  const capacity = pipe.limitCapacity(300_000);
  expect(await write(capacity / 2).ended).toBe(0);
  expect(pipe.limitCapacity(0)).toBe(capacity);
  expect(await pipe.drain(Buffer.alloc(0), 10_000)).toBe(capacity / 2);
});
