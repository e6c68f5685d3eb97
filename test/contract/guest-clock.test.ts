/**
 * Guest clocks compared with the host's: they lose no time in checkpoints and takeovers, and stop during a user's pause.
 */
import { afterEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { readStartTime } from "../../src/platform/memory/guest-process.ts";
import { openShim, type Shim } from "../../src/platform/memory/shim.ts";
import { Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { readSavedClock } from "../../src/platform/qemu/saved-clock.ts";
import type { ShimCheckpointer } from "../../src/platform/qemu/shim-checkpointer.ts";
import { openShimCheckpointer } from "../fixtures/replication/shim-checkpoints.ts";
import { Standby } from "../../src/platform/qemu/standby.ts";
import { monotonicMs } from "../../src/platform/telemetry/clock.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import type { EngineConfig, FoundGuest } from "../../src/replication/core/assignment.ts";
import { Guest, type ReceivedState } from "../../src/replication/engine/guest/guest.ts";
import { estimateStateTime, noStateTimes } from "../../src/replication/engine/session/state-times.ts";
import { ClockWatch } from "../lab/clock-watch.ts";
import { CLOCK_SECTOR, type GuestClocks, lostMs, readClocks } from "../fixtures/replication/clock-sector.ts";
import {
  cloneMemory,
  GuestQemu,
  type GuestQemuOptions,
  provideContractBuilds,
} from "../fixtures/replication/guest-qemu.ts";

const STATE_BYTES_MAX = 2 << 20;
const PAUSE_MS = 15;
const OUTAGE_MS = 1500;
/** Enough for one of the guest's lines to arrive without delay. */
const WATCHED_LINES = 15;
const waitTimeoutMs = 300_000;
const builds = await provideContractBuilds();
const cleanUps: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

type Running = { readonly guest: GuestQemu; readonly shim: Shim; readonly checkpointer: ShimCheckpointer };

type Source = Pick<Running, "guest" | "checkpointer">;

/**
 * Copies the memory of `guest` to `standbyQemu`, kills it, and returns its last state. As in an engine, the time of that state comes
 * from the clocks of several, because a busy host can report one pause late.
 */
async function captureAndKill({ guest, checkpointer }: Source, standbyQemu: GuestQemu): Promise<ReceivedState> {
  const state = Buffer.alloc(STATE_BYTES_MAX);
  cloneMemory(guest, standbyQemu);
  let estimate = { times: noStateTimes, takenAtMs: 0 };
  const capture = async (whileStopped?: () => void): Promise<Buffer> => {
    let atMs = 0;
    const { stateBytes } = await checkpointer.capture(() => {
      atMs = monotonicMs();
      whileStopped?.();
    }, state);
    estimate = estimateStateTime(estimate.times, { clockMs: present(readSavedClock(state), "a saved clock"), atMs });
    return state.subarray(0, stateBytes);
  };
  for (let round = 0; round < 10; round++) {
    await capture();
  }
  const deviceState = await capture(() => cloneMemory(guest, standbyQemu));
  await guest.kill();
  return { deviceState, stateTakenAtMs: estimate.takenAtMs, isBootOnly: false };
}

/** Kills the source and resumes it in `standbyQemu` after `outageMs`. */
async function takeOver(source: Source, standbyQemu: GuestQemu, outageMs: number): Promise<void> {
  const standbyShim = open(standbyQemu);
  const standby = await Standby.prepare(standbyQemu.qmp, join(standbyQemu.directory, "incoming"));
  const { deviceState, stateTakenAtMs } = await captureAndKill(source, standbyQemu);
  await sleep(outageMs);
  standbyShim.setStateTakenAt(stateTakenAtMs);
  await standby.activate(present(deviceState, "a device state"));
}

/** Attaches as an engine does, which takes the standby's only monitor. */
async function attach({ pid, qmp, directory, diskPath }: GuestQemu): Promise<Guest> {
  qmp.close();
  const found: FoundGuest = {
    pid,
    startTime: present(readStartTime(pid), "QEMU's start time"),
    qmpPath: join(directory, "qmp"),
    qemuRoot: "/",
    sharedDirectory: directory,
    startedAs: "standby",
  };
  const config = { disks: [{ id: "disk0", path: diskPath }], tracker: "auto" } as unknown as EngineConfig;
  const ignore = (): void => undefined;
  const guest = await Guest.attach(
    found,
    config,
    { onDeath: ignore, onEvent: ignore, onRawProgress: ignore },
    silentLog,
  );
  cleanUps.push(() => guest.close());
  expect(guest.blockers).toEqual([]);
  return guest;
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
  await guest.waitForTick(10, waitTimeoutMs);
  const checkpointer = await openShimCheckpointer(guest);
  cleanUps.push(() => checkpointer.close());
  return { guest, shim, checkpointer };
}

/** The time that the TSC lost, in ms, based on its rate between the first two readings. */
function lostTscMs(first: GuestClocks, second: GuestClocks, last: GuestClocks): number {
  const ticksPerMs = (second.tsc - first.tsc) / (second.atMs - first.atMs);
  return last.atMs - second.atMs - (last.tsc - second.tsc) / ticksPerMs;
}

/** A clock that stops with its guest loses all of `stoppedMs`. `make bench` measures the exact drift. */
function expectNotLost(driftMs: number, stoppedMs: number): void {
  expect(Math.abs(driftMs)).toBeLessThan(stoppedMs / 4);
}

/** Returns how far the guest's clock is ahead from now on. It counts lines, because a busy host can delay them for seconds. */
async function measureAheadMs(watch: ClockWatch): Promise<number> {
  const [fromMs, wantedCount] = [performance.now(), watch.readings.length + WATCHED_LINES];
  while (watch.readings.length < wantedCount) {
    expect(performance.now() - fromMs).toBeLessThan(waitTimeoutMs / 5);
    await sleep(50);
  }
  return watch.aheadMs(fromMs, Infinity);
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
        wait(PAUSE_MS);
      }, state);
      await sleep(5);
    }
    const after = await readClocks(guest);
    expectNotLost(lostMs(before, after), 100 * PAUSE_MS);
    expectNotLost(lostTscMs(first, before, after), 100 * PAUSE_MS);
    expect(after.stepsBack).toBe(0);
  });

  test("a user's pause stops the clocks, even across a capture; a stop by the engine does not", async () => {
    const { guest, shim, checkpointer } = await start(build);
    const before = await readClocks(guest);
    await guest.qmp.execute("stop", {});
    await checkpointer.capture(() => undefined, Buffer.alloc(STATE_BYTES_MAX));
    await sleep(500);
    await guest.qmp.execute("cont", {});
    const paused = await readClocks(guest);
    expect(lostMs(before, paused)).toBeGreaterThan(500 / 2);
    shim.setOwnStop(true);
    await guest.qmp.execute("stop", {});
    shim.setOwnStop(false);
    await sleep(500);
    await guest.qmp.execute("cont", {});
    const after = await readClocks(guest);
    expectNotLost(lostMs(paused, after), 500);
    expect(after.stepsBack).toBe(0);
  });

  test("a takeover adds the outage, and checkpoints after it cost nothing", async () => {
    const { guest, checkpointer } = await start(build);
    const standbyQemu = await guest.startStandby();
    const first = await readClocks(guest);
    await sleep(1000);
    const before = await readClocks(guest);
    await takeOver({ guest, checkpointer }, standbyQemu, OUTAGE_MS);
    const after = await readClocks(standbyQemu);
    expectNotLost(lostMs(before, after), OUTAGE_MS);
    expectNotLost(lostTscMs(first, before, after), OUTAGE_MS);
    const next = await Checkpointer.open(standbyQemu.qmp, join(standbyQemu.directory, "fifo"));
    cleanUps.push(() => next.close());
    const state = Buffer.alloc(STATE_BYTES_MAX);
    for (let round = 0; round < 50; round++) {
      await next.capture(() => {
        wait(PAUSE_MS);
      }, state);
    }
    const last = await readClocks(standbyQemu);
    expectNotLost(lostMs(after, last), 50 * PAUSE_MS);
    expect(last.stepsBack).toBe(0);
  });

  test("a switchover adds the outage, although its state is loaded before the activation", async () => {
    const source = await start(build);
    const standbyQemu = await source.guest.startStandby();
    cleanUps.push(() => standbyQemu.kill());
    const standby = await attach(standbyQemu);
    const first = await readClocks(source.guest);
    await sleep(1000);
    const before = await readClocks(source.guest);
    const received = await captureAndKill(source, standbyQemu);
    await sleep(OUTAGE_MS);
    await standby.load(received);
    // Not `activate`, which sets the capture time too late for KVM's TSC, but early enough for an emulated one.
    await standby.qmp.execute("cont", {});
    const after = await readClocks(standbyQemu);
    expectNotLost(lostMs(before, after), OUTAGE_MS);
    expectNotLost(lostTscMs(first, before, after), OUTAGE_MS);
  });

  test(
    "Linux on two CPUs keeps its time through checkpoints and a takeover",
    async () => {
      const { guest, checkpointer } = await start(build, { load: ["clock"], extra: ["-smp", "2"] });
      const standbyQemu = await guest.startStandby();
      const watch = new ClockWatch([guest, standbyQemu].map(({ directory }) => join(directory, "serial.log")));
      cleanUps.push(() => {
        watch.stop();
      });
      const before = await measureAheadMs(watch);
      const state = Buffer.alloc(STATE_BYTES_MAX);
      for (let round = 0; round < 100; round++) {
        await checkpointer.capture(() => {
          wait(PAUSE_MS);
        }, state);
        await sleep(5);
      }
      expectNotLost((await measureAheadMs(watch)) - before, 100 * PAUSE_MS);
      // Less than a second: KVM treats a restored TSC within one second of its own as identical.
      await takeOver({ guest, checkpointer }, standbyQemu, 700);
      expectNotLost((await measureAheadMs(watch)) - before, 700);
      expect(watch.countStepsBack()).toBe(0);
    },
    waitTimeoutMs,
  );
});
