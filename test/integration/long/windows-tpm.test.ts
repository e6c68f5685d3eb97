/** A TPM in FaultTolerant, with real agents, engines and swtpm. */
import { expect, jest, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { compareMemory } from "../../lab/memory-comparison.ts";
import { otherHost } from "../../lab/placement.ts";
import { requestWindowsGuest } from "../../lab/windows-guest.ts";
import { countBoots, expectUnnoticed, runInGuest, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { type Pair, sharePair } from "../shared-pair.ts";
import { expectAnotherKey, expectSecret, findSwtpmPid, storeSecret } from "../windows-scenario.ts";

jest.setTimeout(5 * waitTimeoutMs);
const usePair = sharePair(await requestWindowsGuest({ secondMonitor: true }));

async function waitForEpochs({ cluster, guest }: Pair, count: number): Promise<void> {
  const last = ((await cluster.readGuest(guest.name)).report?.epoch ?? Infinity) + count;
  await cluster.waitFor(`epoch ${last}`, ([view]) => (view?.report?.epoch ?? 0) >= last, waitTimeoutMs);
}

/** Returns the system calls on paths that the primary's swtpm makes during `action`. */
async function traceFiles(pair: Pair, action: () => Promise<unknown>): Promise<string> {
  const path = join(pair.lab.logDirectory, "swtpm.trace");
  const strace = spawn("strace", ["-e", "trace=%file", "-o", path, "-p", String(findSwtpmPid(pair, pair.primary))]);
  const exited = once(strace, "exit");
  await once(strace.stderr, "data"); // It has attached.
  await action().finally(() => strace.kill());
  await exited;
  return readFileSync(path, "utf8");
}

test("checkpoints of an idle TPM touch no file of swtpm, and a failover resumes with its state and its time", () =>
  usePair(async (pair) => {
    expect(await traceFiles(pair, () => storeSecret(pair, "first"))).toContain("tpm2-00.permall");
    const clockMs = Number(await runInGuest(pair, "tpm-clock"));
    const idleSinceMs = Date.now();
    expect(await traceFiles(pair, () => expectUnnoticed(pair, () => waitForEpochs(pair, 100)))).toBe("");
    const idleMs = Date.now() - idleSinceMs;
    await pair.cluster.killQemu(pair.primary, pair.guest.name);
    await waitUntilOn(pair, pair.standby);
    expect(Number(await runInGuest(pair, "tpm-clock")) - clockMs).toBeGreaterThan(idleMs);
    await expectSecret(pair, "first");
    expect((await compareMemory(pair.cluster, pair.guest.name)).differing).toEqual([]);
  }));

test("swtpm outlives its agent; if it exits, a standby is replaced and a primary fails over", () =>
  usePair(async (pair) => {
    const { cluster, guest, primary, standby } = pair;
    await storeSecret(pair, "second");
    await expectUnnoticed(pair, async () => {
      const waitingPid = (await cluster.readGuest(guest.name)).sides[standby]?.qemu?.pid;
      process.kill(findSwtpmPid(pair, standby), "SIGKILL");
      await cluster.waitFor(
        "the standby has a new QEMU",
        ([view]) => view?.isProtected === true && (view.sides[standby]?.qemu?.pid ?? waitingPid) !== waitingPid,
        waitTimeoutMs,
      );
      const swtpmPid = findSwtpmPid(pair, primary);
      // Without a standby the VM stays where it is.
      await cluster.powerOff(standby);
      await cluster.waitFor("the VM runs alone", ([view]) => view?.report?.state === "alone", waitTimeoutMs);
      await cluster.agents[primary].stop("SIGKILL");
      cluster.startAgent(primary);
      cluster.powerOn(standby);
      await waitUntilOn(pair, primary);
      expect(findSwtpmPid(pair, primary)).toBe(swtpmPid);
      process.kill(swtpmPid, "SIGKILL");
      await waitUntilOn(pair, standby);
    });
    await expectSecret(pair, "second");
  }));

test("no TPM command fails in 20 failovers while the guest generates keys", () =>
  usePair(async (pair) => {
    await storeSecret(pair, "third");
    expect(await runInGuest(pair, "keygen")).toBe("done");
    await expectUnnoticed(pair, async () => {
      for (let count = 0, host = pair.primary; count < 20; count += 1, host = otherHost(host)) {
        await pair.cluster.killQemu(host, pair.guest.name);
        await waitUntilOn(pair, otherHost(host));
        await expectAnotherKey(pair);
      }
    });
    await runInGuest(pair, "rest");
    await expectSecret(pair, "third");
    expect(countBoots(pair.guest)).toBe(1);
  }));
