/**
 * Power loss on a vault's host while points are cut and merged: every committed point stays intact.
 *
 * The store is on a filesystem whose disk is a file served by a storage daemon. A snapshot of that disk simulates a
 * power loss: it has all that the kernel had written, and nothing that was still in memory. TWINRUN_VAULT_POWER_CUTS=50
 * adds that many power cuts to the default few.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "../../src/lib/random.ts";
import { connectWithRetry } from "../../src/platform/qemu/qmp-client.ts";
import { KnownPoints, startWriter } from "../fixtures/recovery/known-points.ts";
import { killVictim } from "../fixtures/recovery/vault-writer.ts";

const powerCuts = 2 + Number(process.env["TWINRUN_VAULT_POWER_CUTS"] ?? 0);
const DISK_BYTES = 320 * 2 ** 20;
const random = new Random(7);
const points = new KnownPoints();

let directory: string;
const file = (name: string): string => join(directory, name);
const run = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: "utf8", stdio: "pipe" });

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-power-"));
  mkdirSync(file("volume"));
});

afterAll(() => {
  rmSync(directory, { recursive: true });
});

/** Processes that had it open may still be exiting. */
async function unmount(): Promise<void> {
  const endMs = Date.now() + 30_000;
  for (;;) {
    try {
      run("umount", file("volume"));
      return;
    } catch (error) {
      if (Date.now() > endMs) {
        throw error;
      }
    }
    await sleep(100);
  }
}

/** The disk as a file at `served`; see faulty-disk.ts, which does the same with more faults. */
async function serveDisk(disk: string): Promise<ChildProcess> {
  writeFileSync(file("served"), "");
  truncateSync(file("served"), DISK_BYTES);
  const { dev } = statSync(file("served"));
  const daemon = spawn("qemu-storage-daemon", [
    ...["--blockdev", `driver=file,node-name=store,filename=${disk}`],
    ...["--blockdev", "driver=raw,node-name=top,file=store"],
    ...["--chardev", `socket,id=monitor,path=${file("qmp")},server=on,wait=off`, "--monitor", "chardev=monitor"],
    ...["--export", `type=fuse,id=export,node-name=top,mountpoint=${file("served")},writable=on`],
  ]);
  while (statSync(file("served")).dev === dev) {
    await sleep(20);
  }
  return daemon;
}

/** All writes from now on go elsewhere. */
async function freezeDisk(): Promise<void> {
  run("qemu-img", "create", "-q", "-f", "qcow2", file("later.qcow2"), String(DISK_BYTES));
  const qmp = await connectWithRetry(file("qmp"), { withinMs: 10_000 });
  const later = { driver: "file", filename: file("later.qcow2") };
  await qmp.execute("blockdev-add", { "node-name": "later", driver: "qcow2", file: later, backing: null });
  const data = { node: "top", overlay: "later" };
  await qmp.execute("transaction", { actions: [{ type: "blockdev-snapshot", data }] }, { timeoutMs: 0 });
  qmp.close();
}

async function losePower(disk: string, seed: number, afterMs: number): Promise<string | undefined> {
  const daemon = await serveDisk(disk);
  const loop = run("losetup", "--find", "--show", file("served")).trim();
  run("mount", loop, file("volume"));
  const vault = startWriter(join(file("volume"), "store"), seed);
  const closed = once(vault, "close");
  const hasEnded = (): boolean => vault.exitCode !== null || vault.signalCode !== null;
  let output = "";
  vault.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
  });
  try {
    await once(vault.stdout, "data");
    await sleep(afterMs);
    const { committed } = points.parseOutput(output);
    await freezeDisk();
    expect(/^ended .*/m.exec(output)?.[0]).toBeUndefined();
    expect(hasEnded()).toBe(false);
    return committed;
  } finally {
    if (!hasEnded()) {
      killVictim("both", vault.pid ?? 0);
    }
    await closed;
    points.parseOutput(output);
    await unmount();
    run("losetup", "--detach", loop);
    daemon.kill();
    await once(daemon, "exit");
  }
}

test(
  "[vault-power-loss] a loss of power corrupts no point",
  async () => {
    for (let seed = 1; seed <= powerCuts; seed++) {
      // A new one each time: other tests that make mount namespaces may hold the old one for a while.
      const disk = file(`disk-${seed}.raw`);
      writeFileSync(disk, "");
      truncateSync(disk, DISK_BYTES);
      run("mkfs.ext4", "-q", disk);
      const committed = await losePower(disk, seed, 500 + random.below(6000));
      run("mount", "-o", "loop", disk, file("volume"));
      try {
        const { ids, wrong } = await points.compare(join(file("volume"), "store"));
        expect(wrong).toEqual([]);
        const orderOf = (id = "0-0"): number => Number(id.split("-")[1]);
        expect(orderOf(ids[0])).toBeGreaterThanOrEqual(orderOf(committed));
      } finally {
        await unmount();
      }
    }
  },
  60_000 + powerCuts * 60_000,
);
