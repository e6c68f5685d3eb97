import { expect, test } from "@jest/globals";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { type EpochCarrier, SentFrames } from "./sent-frames.ts";

/** A link that takes what it is given when the test says so. */
class Link implements EpochCarrier {
  backlogBytes = 0;
  isClosed = false;
  progressedAtMs = 0;
  readonly sent: string[] = [];
  #waiting: (() => void)[] = [];

  send(parts: readonly Uint8Array[], onSent: () => void = () => undefined): void {
    this.sent.push(Buffer.concat(parts).toString());
    this.backlogBytes += 1;
    this.#waiting.push(onSent);
  }

  takeAll(): void {
    this.backlogBytes = 0;
    this.#waiting.splice(0).forEach((onSent) => {
      onSent();
    });
  }
}

const parts = (text: string): readonly Uint8Array[] => [Buffer.from(text)];
const onWhole = (): void => undefined;

test("the standby owes an answer from when it has all of the oldest epoch, or takes nothing more of it", () => {
  const [link, frames] = [new Link(), new SentFrames()];
  frames.send(link, { epoch: 5, parts: parts("write") });
  link.takeAll();
  const beganAtMs = monotonicMs();
  expect(frames.waitsSinceMs(link)).toBeGreaterThanOrEqual(beganAtMs); // The rest waits for its share of the link.

  frames.send(link, { epoch: 5, parts: parts("memory"), onWhole });
  link.progressedAtMs = 17;
  expect(frames.waitsSinceMs(link)).toBe(17);
  link.takeAll();
  const owedSinceMs = frames.waitsSinceMs(link);
  expect(owedSinceMs).toBeGreaterThanOrEqual(beganAtMs);

  frames.send(link, { epoch: 6, parts: parts("next"), onWhole });
  link.takeAll();
  expect(frames.waitsSinceMs(link)).toBe(owedSinceMs); // A standby that hangs is not excused by what it is sent later.
  frames.acknowledge(5);
  expect(frames.waitsSinceMs(link)).toBeGreaterThanOrEqual(owedSinceMs);
  link.isClosed = true;
  expect(frames.waitsSinceMs(link)).toBe(-Infinity);
});

test("what was not acknowledged is sent again, and its time begins anew", () => {
  const [link, other, frames] = [new Link(), new Link(), new SentFrames()];
  let wholeCount = 0;
  for (const epoch of [5, 6, 7]) {
    frames.send(link, { epoch, parts: parts(`epoch ${epoch}`), onWhole: () => (wholeCount += 1) });
  }
  link.takeAll();
  frames.acknowledge(5);
  expect(frames.sendAgain(other, 7)).toHaveLength(1);
  expect(other.sent).toEqual(["epoch 7"]);
  frames.acknowledge(6);
  other.progressedAtMs = 17;
  expect(frames.waitsSinceMs(other)).toBe(17);
  other.takeAll();
  expect(frames.waitsSinceMs(other)).toBeGreaterThan(17);
  expect(wholeCount).toBe(3);
});
