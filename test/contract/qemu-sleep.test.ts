/** Guests that go to sleep, against real QEMUs: checkpoints neither wake them nor keep them from waking, nor does a takeover. */
import { afterEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { hasRunGuest } from "../../src/replication/core/assignment.ts";
import { Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { Standby } from "../../src/platform/qemu/standby.ts";
import { cloneRamBlocks, cloneMemory, GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";

const STATE_BYTES_MAX = 2 << 20;
const builds = await provideQemuBuilds();
const cleanUps: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

async function readStatus({ qmp }: GuestQemu): Promise<string> {
  return (await qmp.execute("query-status", {})).status;
}

async function untilAsleep(guest: GuestQemu): Promise<void> {
  for (const deadlineMs = performance.now() + 120_000; (await readStatus(guest)) !== "suspended";) {
    expect(performance.now()).toBeLessThan(deadlineMs);
    await sleep(50);
  }
}

const command = async (guest: GuestQemu, line: string): Promise<void> => {
  expect(await guest.qmp.execute("human-monitor-command", { "command-line": line })).toBe("");
};

/** The guest itself reports that it is awake. */
async function expectAwakeAfter(guest: GuestQemu, wake: string): Promise<void> {
  const tick = guest.lastTick();
  await command(guest, wake);
  await guest.waitForTick(tick + 3);
}

describe.each(builds)("$name", (build) => {
  test("[sleeping-guest] a guest that sleeps is captured asleep, wakes up, and survives a takeover in its sleep", async () => {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-sleep-"));
    cleanUps.push(() => {
      rmSync(directory, { recursive: true });
    });
    const options = { build, load: ["sleep"], directory: join(directory, "guest") } as const;
    const guest = await GuestQemu.start(options);
    cleanUps.push(() => guest.kill());
    const checkpointer = await Checkpointer.open(guest.qmp, join(guest.directory, "fifo"));
    cleanUps.push(() => checkpointer.close());
    const state = Buffer.alloc(STATE_BYTES_MAX);
    const capture = (whileStopped = (): void => undefined): Promise<{ readonly stateBytes: number }> =>
      checkpointer.capture(whileStopped, state);
    await untilAsleep(guest);
    for (const wake of ["system_wakeup", "sendkey ret"]) {
      for (let round = 0; round < 5; round++) {
        await capture();
        expect(await readStatus(guest)).toBe("suspended");
      }
      await expectAwakeAfter(guest, wake);
      await capture();
      expect(hasRunGuest(await readStatus(guest))).toBe(true);
      await untilAsleep(guest);
    }
    await guest.qmp.execute("stop", {}); // A user's pause, which must preserve the guest's state.
    const paused = await readStatus(guest);
    await capture();
    expect(await readStatus(guest)).toBe(paused);
    await guest.qmp.execute("cont", {});

    // The standby was created after sleep states had been disabled.
    const extra = ["-global", "PIIX4_PM.disable_s3=1", "-incoming", "defer", "-S"];
    const target = await GuestQemu.start({ ...options, directory: join(directory, "standby"), extra });
    cleanUps.push(() => target.kill());
    const standby = await Standby.prepare(target.qmp, join(target.directory, "incoming"));
    await cloneRamBlocks(guest, target);
    const { stateBytes } = await capture(() => {
      cloneMemory(guest, target);
    });
    await guest.kill();
    await standby.activate(state.subarray(0, stateBytes));
    const next = await Checkpointer.open(target.qmp, join(target.directory, "fifo"));
    cleanUps.push(() => next.close());
    expect(await readStatus(target)).toBe("suspended");
    await next.capture(() => undefined, state);
    await expectAwakeAfter(target, "system_wakeup");
    await untilAsleep(target);
    await expectAwakeAfter(target, "sendkey ret");
  }, 300_000);
});
