/** A pod's QMP responses are untrusted. A sleeping process fakes QEMU, and a test directory its root. */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { present } from "../../lib/assert.ts";
import { readIdentity } from "../../platform/linux/linux-process.ts";
import { openPodVolumes, type PodVolumes } from "./pod-volumes.ts";

let root: string;
let server: Server;
let fake: ChildProcess;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "twinrun-volumes-"));
  writeFileSync(join(root, "disk.img"), "content");
  writeFileSync(join(root, "other.img"), "other");
  const fd = openSync(join(root, "disk.img"), "r+");
  fake = spawn("sleep", ["60"], { stdio: [fd, "ignore", "ignore"] });
  closeSync(fd);
});
afterEach(() => {
  fake.kill();
  server.close();
  rmSync(root, { recursive: true });
});

function openWith(response: string): Promise<PodVolumes> {
  const qmpPath = join(root, "qmp");
  server = createServer((socket) =>
    socket
      .on("error", () => undefined)
      .resume()
      .write(response),
  ).listen(qmpPath);
  const identity = present(readIdentity(fake.pid ?? 0), "the fake QEMU");
  const qemu = { ...identity, qmpPath, qemuRoot: root, sharedDirectory: "/", startedAs: "primary" } as const;
  return openPodVolumes(qemu, [{ id: "root", device: "ua-root" }]);
}

const blockResponseFor = (file: string): string =>
  `${JSON.stringify({ id: "disks", return: [{ qdev: "/machine/peripheral/ua-root", inserted: { file } }] })}\n`;

test("a file that QEMU has open is a volume", async () => {
  const { disks, close } = await openWith(blockResponseFor("/disk.img"));
  expect(disks.map(({ path }) => readFileSync(path, "utf8"))).toEqual(["content"]);
  close();
});

test.each(["/other.img", "/"])("%s is not one", async (file) => {
  await expect(openWith(blockResponseFor(file))).rejects.toThrow(failureWith("Error"));
});

test("an unterminated line is not buffered without limit", async () => {
  await expect(openWith("x".repeat(5 * 1024 * 1024))).rejects.toThrow(failureWith("Error"));
});
