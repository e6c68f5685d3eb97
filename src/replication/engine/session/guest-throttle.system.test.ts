import { afterEach, expect, jest, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { type Checkpointer, CheckpointFailure } from "../../../platform/qemu/device-state.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { GuestThrottle } from "./guest-throttle.ts";

type Capture = Checkpointer["capture"];

/** A fake QEMU that stops its guest immediately and records its requests. */
class FakeQemu {
  readonly holds: number[] = [];
  readonly failures: Error[] = [];
  isCapturing = false;
  isQuiet = false;
  wasLoud = false;
  readonly checkpointer = {
    capture: ((_whileStopped, _state, options) => this.#capture(options?.holdMs ?? 0)) satisfies Capture,
    isCapturing: false,
  };
  readonly shim = {
    setQuiet: (on: boolean): void => {
      this.isQuiet = on;
    },
  };

  async #capture(holdMs: number): Promise<Awaited<ReturnType<Capture>>> {
    expect(this.checkpointer.isCapturing).toBe(false);
    this.wasLoud ||= !this.isQuiet;
    this.checkpointer.isCapturing = true;
    await sleep(1);
    this.checkpointer.isCapturing = false;
    const failure = this.failures.shift();
    if (failure !== undefined) {
      throw failure;
    }
    this.holds.push(holdMs);
    const pauseMs = holdMs + 1;
    return { stateBytes: 1, phases: { stopMs: 1, copyMs: holdMs, saveMs: 0, answerMs: 0, pauseMs } };
  }
}

const broken = new CheckpointFailure({ code: "HoldBroken", stateBytes: 1, roomBytes: 2 }, "not held");
const hangs = new CheckpointFailure({ code: "StopTimedOut", afterMs: 5_000 }, "a disk hangs");

afterEach(() => {
  jest.restoreAllMocks();
});

test("it waits for a checkpoint that is under way, and libvirt sees no stop", async () => {
  const qemu = new FakeQemu();
  qemu.checkpointer.isCapturing = true;
  const drained = new GuestThrottle(qemu, silentLog).drainDisks();
  await sleep(10);
  expect(qemu.holds).toEqual([]);
  qemu.checkpointer.isCapturing = false;
  await drained;
  expect([qemu.holds, qemu.wasLoud, qemu.isQuiet]).toEqual([[0], false, false]);
});

test("a stop that fails once is retried, and one that a disk blocks ends the copy", async () => {
  const qemu = new FakeQemu();
  const throttle = new GuestThrottle(qemu, silentLog);
  qemu.failures.push(broken, broken);
  await throttle.drainDisks();
  expect(qemu.holds).toEqual([0]);
  qemu.failures.push(hangs);
  await expect(throttle.drainDisks()).rejects.toBe(hangs);
  qemu.failures.push(broken, broken, broken);
  await expect(throttle.drainDisks()).rejects.toBe(broken);
});

test("disks are written out before the guest is stopped for them, until that is quickly done", async () => {
  const qemu = new FakeQemu();
  const tookMs = [40, 20, 0, 0];
  let nowMs = 0;
  jest.spyOn(performance, "now").mockImplementation(() => nowMs);
  const syncDisks = async (): Promise<void> => {
    expect(qemu.holds).toEqual([]);
    nowMs += tookMs.shift() ?? 0;
  };
  await new GuestThrottle(qemu, silentLog, { syncDisks }).drainDisks();
  expect(tookMs).toEqual([0]);
  expect(qemu.holds).toEqual([0]);
});

test("a throttled guest is paused in short stops, between which its disks are drained, until the throttling ends", async () => {
  const qemu = new FakeQemu();
  const stops: number[] = [];
  const throttle = new GuestThrottle(qemu, silentLog, { onStopped: (ms) => stops.push(ms) });
  throttle.setSlowdown(0.9);
  while (qemu.holds.length < 3) {
    await sleep(1);
  }
  await throttle.drainDisks();
  expect(Math.max(...qemu.holds)).toBeLessThanOrEqual(80);
  expect(qemu.holds).toContain(0);
  expect(throttle.pausedMs).toBeGreaterThanOrEqual(stops.reduce((sum, ms) => sum + ms, 0));
  throttle.setSlowdown(0);
  await throttle.drainDisks(); // It comes after a stop that is still under way.
  const { length } = qemu.holds;
  await sleep(100);
  expect(qemu.holds).toHaveLength(length);
});
