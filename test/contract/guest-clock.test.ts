/** The guest's clocks against this host's: checkpoints and takeovers cost them nothing, a person's pause stops them. */
import { afterEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { openShim, type Shim } from "../../src/platform/memory/shim.ts";
import { Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { Standby } from "../../src/platform/qemu/standby.ts";
import { monotonicMs } from "../../src/platform/telemetry/clock.ts";
import { ClockWatch, settleMs } from "../lab/clock-watch.ts";
import { CLOCK_SECTOR, type GuestClocks, lostMs, readClocks } from "../fixtures/replication/clock-sector.ts";
import {
  cloneMemory,
  GuestQemu,
  type GuestQemuOptions,
  provideQemuBuilds,
} from "../fixtures/replication/guest-qemu.ts";

const STATE_BYTES_MAX = 2 << 20;
/** What a reading may be late by on a busy machine. */
const READING_MS = 10;
const patienceMs = 300_000;
const builds = await provideQemuBuilds();
const cleanUps: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

type Running = { readonly guest: GuestQemu; readonly shim: Shim; readonly checkpointer: Checkpointer };

/** Kills `guest` and goes on in `standbyQemu` after `outageMs`. Returns for how many ms the last checkpoint had stopped it. */
async function takeOver(
  { guest, checkpointer }: Pick<Running, "guest" | "checkpointer">,
  standbyQemu: GuestQemu,
  outageMs: number,
): Promise<number> {
  const standbyShim = open(standbyQemu);
  const standby = await Standby.prepare(standbyQemu.qmp, join(standbyQemu.directory, "incoming"));
  const state = Buffer.alloc(STATE_BYTES_MAX);
  cloneMemory(guest, standbyQemu);
  let takenAtMs = 0;
  const { stateBytes, phases } = await checkpointer.capture(() => {
    takenAtMs = monotonicMs();
    cloneMemory(guest, standbyQemu);
  }, state);
  await guest.kill();
  await sleep(outageMs);
  standbyShim.setStateTakenAt(takenAtMs);
  await standby.activate(state.subarray(0, stateBytes));
  return phases.stopMs;
}

function open(guest: GuestQemu): Shim {
  cleanUps.push(() => guest.kill());
  const shim = openShim(guest.pid);
  cleanUps.push(() => {
    shim.close();
  });
  return shim;
}

async function start(build: (typeof builds)[number], options: Partial<GuestQemuOptions> = {}): Promise<Running> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-clock-"));
  cleanUps.push(() => {
    rmSync(directory, { recursive: true });
  });
  const own = { build, directory: join(directory, "guest"), bootSector: CLOCK_SECTOR };
  const guest = await GuestQemu.start({ ...own, ...options });
  const shim = open(guest);
  await guest.waitForTick(10, patienceMs);
  const checkpointer = await Checkpointer.open(guest.qmp, join(guest.directory, "fifo"));
  cleanUps.push(() => checkpointer.close());
  return { guest, shim, checkpointer };
}

/** What the TSC lost, in ms, by its pace between the first two readings. */
function lostTscMs(first: GuestClocks, second: GuestClocks, last: GuestClocks): number {
  const ticksPerMs = (second.tsc - first.tsc) / (second.atMs - first.atMs);
  return last.atMs - second.atMs - (last.tsc - second.tsc) / ticksPerMs;
}

const wait = (ms: number): void => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
};

describe.each(builds)("$name", (build) => {
  test("a hundred checkpoints cost the guest's clocks nothing, and they never step back", async () => {
    const { guest, shim, checkpointer } = await start(build);
    expect(shim.clock).toBe("kept");
    const state = Buffer.alloc(STATE_BYTES_MAX);
    const first = await readClocks(guest);
    await sleep(1000);
    const before = await readClocks(guest);
    for (let round = 0; round < 100; round++) {
      await checkpointer.capture(() => {
        wait(15);
      }, state);
      await sleep(5);
    }
    const after = await readClocks(guest);
    expect(Math.abs(lostMs(before, after))).toBeLessThan(READING_MS);
    expect(Math.abs(lostTscMs(first, before, after))).toBeLessThan(READING_MS);
    expect(after.stepsBack).toBe(0);
  });

  test("a guest that somebody paused stands still, also when it is captured meanwhile; one the engine stopped does not", async () => {
    const { guest, shim, checkpointer } = await start(build);
    const before = await readClocks(guest);
    await guest.qmp.execute("stop", {});
    await checkpointer.capture(() => undefined, Buffer.alloc(STATE_BYTES_MAX));
    await sleep(500);
    await guest.qmp.execute("cont", {});
    const paused = await readClocks(guest);
    expect(lostMs(before, paused)).toBeGreaterThan(500 - READING_MS);
    shim.setOwnStop(true);
    await guest.qmp.execute("stop", {});
    shim.setOwnStop(false);
    await sleep(500);
    await guest.qmp.execute("cont", {});
    const after = await readClocks(guest);
    expect(Math.abs(lostMs(paused, after))).toBeLessThan(READING_MS);
    expect(after.stepsBack).toBe(0);
  });

  test("a takeover adds the outage, and checkpoints after it cost nothing", async () => {
    const { guest, checkpointer } = await start(build);
    const standbyQemu = await guest.startStandby();
    const first = await readClocks(guest);
    await sleep(1000);
    const before = await readClocks(guest);
    const stopMs = await takeOver({ guest, checkpointer }, standbyQemu, 1500);
    const after = await readClocks(standbyQemu);
    // The guest's clock stood from the stop on, and its state was taken a little later.
    const standingMs = stopMs + 2 * READING_MS;
    expect(Math.abs(lostMs(before, after))).toBeLessThan(standingMs);
    expect(Math.abs(lostTscMs(first, before, after))).toBeLessThan(standingMs);
    const next = await Checkpointer.open(standbyQemu.qmp, join(standbyQemu.directory, "fifo"));
    cleanUps.push(() => next.close());
    const state = Buffer.alloc(STATE_BYTES_MAX);
    for (let round = 0; round < 20; round++) {
      await next.capture(() => {
        wait(15);
      }, state);
    }
    const last = await readClocks(standbyQemu);
    expect(Math.abs(lostMs(after, last))).toBeLessThan(READING_MS);
    expect(last.stepsBack).toBe(0);
  });

  test(
    "Linux on two processors keeps its time through checkpoints and a takeover",
    async () => {
      const { guest, checkpointer } = await start(build, { load: ["clock"], extra: ["-smp", "2"] });
      const standbyQemu = await guest.startStandby();
      const watch = new ClockWatch([guest, standbyQemu].map(({ directory }) => join(directory, "serial.log")));
      cleanUps.push(() => {
        watch.stop();
      });
      await sleep(settleMs);
      const beforeMs = performance.now();
      const state = Buffer.alloc(STATE_BYTES_MAX);
      for (let round = 0; round < 100; round++) {
        await checkpointer.capture(() => {
          wait(15);
        }, state);
        await sleep(5);
      }
      const afterMs = performance.now();
      await sleep(settleMs);
      // Less than a second: KVM takes a TSC that is restored within one of its own for the same.
      const stopMs = await takeOver({ guest, checkpointer }, standbyQemu, 700);
      const takenOverMs = performance.now();
      await sleep(settleMs);
      const before = watch.aheadMs(0, beforeMs);
      expect(Math.abs(watch.aheadMs(afterMs, afterMs + settleMs) - before)).toBeLessThan(3 * READING_MS);
      expect(Math.abs(watch.aheadMs(takenOverMs, Infinity) - before)).toBeLessThan(stopMs + 4 * READING_MS);
      expect(watch.countStepsBack()).toBe(0);
    },
    patienceMs,
  );
});
