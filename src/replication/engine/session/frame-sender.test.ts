import { expect, test } from "@jest/globals";
import { type FrameConnection } from "../../../platform/net/frame-connection.ts";
import { type Frame } from "../../core/frames.ts";
import { Figures } from "./checkpoint-stats.ts";
import { FrameSender } from "./frame-sender.ts";

const MIB = 2 ** 20;

/** A link that never drains. */
const createSender = (backlogBytes: number, share?: number): FrameSender => {
  const link = { backlogBytes, drained: () => new Promise<void>(() => undefined), send: () => true };
  return new FrameSender(link as unknown as FrameConnection<Frame>, new Figures(), share);
};

const settles = (room: Promise<void> | undefined): Promise<boolean> =>
  room === undefined
    ? Promise.resolve(true)
    : Promise.race([room.then(() => true), new Promise<boolean>((resolve) => setTimeout(resolve, 60, false))]);

test("the guest's writes wait for a congested link, but not while a stop of the guest waits for them", async () => {
  const sender = createSender(16 * MIB);
  let isStopping = false;
  const room = sender.writeRoom(() => isStopping);
  expect(await settles(room)).toBe(false);
  isStopping = true;
  expect(sender.writeRoom(() => isStopping)).toBeUndefined();
  sender.wakeWrites();
  expect(await settles(room)).toBe(true);
});

test("nor do they wait for the guest's share of the links then", async () => {
  const sender = createSender(0, MIB);
  sender.noteWrite(64 * MIB, false);
  expect(await settles(sender.writeRoom(() => false))).toBe(false);
  expect(sender.writeRoom(() => true)).toBeUndefined();
});

test("a backlog near the connection's limit delays a stop, too", async () => {
  const sender = createSender(200 * MIB);
  expect(await settles(sender.writeRoom(() => true))).toBe(false);
});
