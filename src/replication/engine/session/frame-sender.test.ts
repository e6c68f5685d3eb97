import { expect, test } from "@jest/globals";
import type { FrameConnection } from "../../../platform/net/frame-connection.ts";
import type { Frame } from "../../core/frames.ts";
import { CheckpointMeter } from "./checkpoint-stats.ts";
import { FrameSender } from "./frame-sender.ts";

const MIB = 2 ** 20;

/** A link that never drains. */
const createSender = (backlogBytes: number, share?: number): FrameSender => {
  const link = { backlogBytes, drained: () => new Promise<void>(() => undefined), send: () => true };
  return new FrameSender(link as unknown as FrameConnection<Frame>, new CheckpointMeter(), share);
};

const settles = (backpressure: Promise<void> | undefined): Promise<boolean> =>
  backpressure === undefined
    ? Promise.resolve(true)
    : Promise.race([backpressure.then(() => true), new Promise<boolean>((resolve) => setTimeout(resolve, 60, false))]);

test("the guest's writes wait for a congested link, but not while a stop of the guest waits for them", async () => {
  const sender = createSender(16 * MIB);
  let isStopping = false;
  const backpressure = sender.writeBackpressure(() => isStopping);
  expect(await settles(backpressure)).toBe(false);
  isStopping = true;
  expect(sender.writeBackpressure(() => isStopping)).toBeUndefined();
  sender.wakeWrites();
  expect(await settles(backpressure)).toBe(true);
});

test("nor do they wait for the guest's share of the links then", async () => {
  const sender = createSender(0, MIB);
  sender.recordWrite(64 * MIB, false);
  expect(await settles(sender.writeBackpressure(() => false))).toBe(false);
  expect(sender.writeBackpressure(() => true)).toBeUndefined();
});

test("a backlog near the connection's limit delays a stop, too", async () => {
  const sender = createSender(200 * MIB);
  expect(await settles(sender.writeBackpressure(() => true))).toBe(false);
});

test("writes do not wait for a stalled standby, and end the session when no more can be queued", async () => {
  const link = { backlogBytes: 2 * MIB, drained: () => new Promise<void>(() => undefined) };
  const seen = { isStalled: false, overflowsCount: 0 };
  const stall = { isStalled: () => seen.isStalled, onOverflow: () => (seen.overflowsCount += 1) };
  const sender = new FrameSender(link as unknown as FrameConnection<Frame>, new CheckpointMeter(), undefined, stall);
  const backpressure = sender.writeBackpressure(() => false);
  expect(await settles(backpressure)).toBe(false);
  seen.isStalled = true;
  await backpressure;
  expect([sender.writeBackpressure(() => false), seen.overflowsCount]).toEqual([undefined, 0]);
  expect(await settles(sender.backpressure())).toBe(false);
  link.backlogBytes = 33 * MIB;
  expect([sender.writeBackpressure(() => false), seen.overflowsCount]).toEqual([undefined, 1]);
});
