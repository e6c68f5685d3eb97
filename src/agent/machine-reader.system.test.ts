/** A process stands in for QEMU, and a directory for the root of its pod. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { type ChildProcessWithoutNullStreams, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { MachineReport } from "../api/pinned-machine.ts";
import { describeRunningMachine } from "../api/running-machine.ts";
import { MachineReader } from "./machine-reader.ts";

const domain = readFileSync(new URL("../../test/golden/hook/running.xml", import.meta.url), "utf8");

let qemuRoot: string;
let statusPath: string;
let qemu: ChildProcessWithoutNullStreams;

beforeEach(async () => {
  qemuRoot = mkdtempSync(join(tmpdir(), "twinrun-machine-"));
  statusPath = join(qemuRoot, "var/run/libvirt/qemu/run/shop_web.xml");
  mkdirSync(dirname(statusPath), { recursive: true });
  qemu = spawn("sh", ["-c", "echo; read line", "-name", "guest=shop_web,debug-threads=on"]);
  await once(qemu.stdout, "data"); // The event "spawn" can come before /proc has the command line.
});

afterEach(() => {
  qemu.kill();
  rmSync(qemuRoot, { recursive: true });
});

const read = (reader = new MachineReader(), startTime = "1"): MachineReport | undefined =>
  reader.read({ pid: qemu.pid ?? 0, startTime, qemuRoot });

function writeStatus(xml: string): void {
  writeFileSync(statusPath, `<!-- generated -->\n<domstatus state='paused'><cpu mode='host-model'/>${xml}</domstatus>`);
}

test("replicas have the same digest unless their hardware differs", () => {
  writeStatus(domain);
  const machine = read();
  expect(machine?.description).toBe(describeRunningMachine(domain));
  writeStatus(domain.replaceAll("8c1ad4a4", "00000000").replaceAll("shop_web", "shop_web-b"));
  expect(read()?.digest).toBe(machine?.digest);
  writeStatus(domain.replace("bus='0x09'", "bus='0x0e'"));
  expect(read()?.digest).not.toBe(machine?.digest);
});

test("a pod cannot change the description of its QEMU later", () => {
  const reader = new MachineReader();
  writeStatus(domain);
  const machine = read(reader);
  writeStatus(domain.replace("bus='0x09'", "bus='0x0e'"));
  expect(read(reader)).toEqual(machine);
  expect(read(reader, "2")).not.toEqual(machine);
});

test("a device without facts does not prevent the description of the others", () => {
  writeStatus(domain.replace("</devices>", "<iommu model='intel'/></devices>"));
  expect(read()?.description).toBe(describeRunningMachine(domain));
});

test.each([
  ["is not XML", "<domain", "not well-formed"],
  ["has no domain", "", "no domain"],
  ["has an option in a value", domain.replace("pc-q35-9.2", "pc-q35-9.2,dumpdtb=/x"), "must be a plain name"],
  ["is too large", domain + " ".repeat(2 ** 20), "at most"],
])("a status file that %s is reported as a problem", (_, xml, problem) => {
  writeStatus(xml);
  expect(read()).toEqual({ problem: expect.stringContaining(problem) });
});

test("a pipe in place of the file does not block the agent", () => {
  execFileSync("mkfifo", [statusPath]);
  expect(read()).toEqual({ problem: expect.stringContaining("not a regular file") });
});

test("nothing is reported of a QEMU without libvirt", () => {
  expect(read()).toBeUndefined();
});
