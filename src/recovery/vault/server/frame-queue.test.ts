import { expect, test } from "@jest/globals";
import type { FrameConnection } from "../../../platform/net/frame-connection.ts";
import type { VaultFrame } from "../../core/wire/vault-wire.ts";
import { FrameQueue } from "./frame-queue.ts";

test("pauses reading while the queue is full, and delivers every frame in order", async () => {
  const events: string[] = [];
  const connection = {
    onFrame: ((): void => undefined) as (frame: VaultFrame) => void,
    pause: () => events.push("pause"),
    resume: () => events.push("resume"),
  };
  const finish: (() => void)[] = [];
  const queue = new FrameQueue(connection as unknown as FrameConnection<VaultFrame>, (frame) => {
    events.push(frame.tag === "blocks" ? `block ${frame.disk}` : frame.tag);
    return new Promise((resolve) => {
      finish.push(resolve);
    });
  });
  for (const disk of [1, 2, 3]) {
    const data = new Uint8Array(4 * 1024 * 1024);
    connection.onFrame({ tag: "blocks", disk, runs: [], isCompressed: false, rawBytes: 0, data });
  }
  expect(events).toEqual(["block 1", "pause"]);
  for (const disk of [2, 3]) {
    finish.shift()?.();
    await new Promise(setImmediate);
    expect(events).toContain(`block ${disk}`);
  }
  expect(events).toEqual(["block 1", "pause", "block 2", "resume", "block 3"]);
  const ended = queue.end();
  connection.onFrame({ tag: "zeros", disk: 0, runs: [] });
  finish.shift()?.();
  await ended;
  expect(events).not.toContain("zeros");
});
