import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { silentLog } from "../platform/telemetry/log.ts";
import type { GuestAssignment } from "../replication/core/assignment.ts";
import { LeftoverSweep, type LeftoverSweepOptions, UNASSIGNED_MS_MIN } from "./leftover-sweep.ts";

const GUEST = `swept-${process.pid}`;
const [RUN_FILE, WRITE_LOG] = [`run/${GUEST}/holding.json`, `state/recovery/${GUEST}/0123abcd/1.log`];
const LEFTOVERS = [RUN_FILE, WRITE_LOG, `state/verifications/${GUEST}@a.json`];
const RETAINED = [
  ...["generation", "1.replica"].map((suffix) => `state/generations/${GUEST}@a.${suffix}`),
  `state/recovery/${GUEST}.returning.json`,
  ...["run/.cache/code", "run/unknown/file", "state/generations/..@a.generation"],
  ...["run/other/holding.json", "state/generations/other@b.generation"],
];
let directory: string;
let nowMs: number;
let isValid: boolean;
let sweep: LeftoverSweep;

function write(name: string): void {
  mkdirSync(dirname(join(directory, name)), { recursive: true });
  writeFileSync(join(directory, name), "");
}

const createSweep = (changes: Partial<LeftoverSweepOptions> = {}): LeftoverSweep =>
  new LeftoverSweep({
    node: "a",
    runDirectory: join(directory, "run"),
    stateDirectory: join(directory, "state"),
    recoveryDirectory: join(directory, "state/recovery"),
    areAssignmentsValid: () => isValid,
    log: silentLog,
    nowMs: () => nowMs,
    ...changes,
  });

/** Sweeps now and after that time, and returns the files that are gone. */
async function listRemovedAfter(ms = UNASSIGNED_MS_MIN): Promise<readonly string[]> {
  await sweep.sweep();
  nowMs += ms;
  await sweep.sweep();
  return [...LEFTOVERS, ...RETAINED].filter((name) => !existsSync(join(directory, name)));
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-sweep-"));
  [...LEFTOVERS, ...RETAINED].forEach(write);
  [nowMs, isValid, sweep] = [5 * UNASSIGNED_MS_MIN, true, createSweep()];
});
afterEach(() => {
  sweep.close();
  rmSync(directory, { recursive: true });
});

test("the files of a VM go a day after its assignment, except those that guard its volumes", async () => {
  sweep.setAssignments([]);
  expect(await listRemovedAfter(UNASSIGNED_MS_MIN - 1)).toEqual([]);
  expect(await listRemovedAfter(1)).toEqual(LEFTOVERS);
});

test("nothing goes before the first assignments, while the VM is assigned, or while they have an error", async () => {
  expect(await listRemovedAfter()).toEqual([]);
  sweep.setAssignments([{ guest: GUEST }]);
  expect(await listRemovedAfter()).toEqual([]);
  sweep.setAssignments([]);
  isValid = false;
  expect(await listRemovedAfter()).toEqual([]);
});

test("a VM that returns between two sweeps gets another day", async () => {
  sweep.setAssignments([]);
  await listRemovedAfter(UNASSIGNED_MS_MIN - 1);
  sweep.setAssignments([{ guest: GUEST }]);
  sweep.setAssignments([]);
  expect(await listRemovedAfter(1)).toEqual([]);
});

test("nothing goes while the VM's QEMU runs", async () => {
  const qemu = spawn("sh", ["-c", "echo; read line"], { env: { ...process.env, TWINRUN_GUEST: GUEST } });
  await once(qemu.stdout, "data");
  sweep.setAssignments([]);
  const removed = await listRemovedAfter();
  qemu.stdin.end();
  await once(qemu, "exit");
  expect([removed, await listRemovedAfter(0)]).toEqual([[], LEFTOVERS]);
});

test.each(["disk.img.replica", "images/db@a.generation"])(
  "a directory with %s has a volume, and stays",
  async (name) => {
    write(`run/${GUEST}/${name}`);
    sweep.setAssignments([]);
    expect(await listRemovedAfter()).toEqual(LEFTOVERS.filter((each) => each !== RUN_FILE));
  },
);

test("a standalone host finds the unsent writes by the VM's last assignment", async () => {
  sweep.close();
  sweep = createSweep({ recoveryDirectory: undefined });
  const recovery = { directory: join(directory, "state/recovery") } as NonNullable<GuestAssignment["recovery"]>;
  sweep.setAssignments([{ guest: GUEST, recovery }]);
  sweep.setAssignments([]);
  expect(await listRemovedAfter()).toContain(WRITE_LOG);
});

test("a user's files beside the unsent writes stay, although no record marks them as a volume", async () => {
  const backup = `state/recovery/${GUEST}/backup.qcow2`;
  write(backup);
  sweep.setAssignments([]);
  expect([await listRemovedAfter(), existsSync(join(directory, backup))]).toEqual([LEFTOVERS, true]);
});
