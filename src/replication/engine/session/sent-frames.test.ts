import { expect, test } from "@jest/globals";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { type EpochTransport, SentFrames } from "./sent-frames.ts";

/** A fake link that drains when the test allows it. */
class Link implements EpochTransport {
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
const onEpochSent = (): void => undefined;

test("an acknowledgement is outstanding from when the oldest epoch is fully sent, or the standby stops reading", () => {
  const [link, frames] = [new Link(), new SentFrames()];
  frames.send(link, { epoch: 5, parts: parts("write") });
  link.takeAll();
  const beganAtMs = monotonicMs();
  expect(frames.waitsSinceMs(link)).toBeGreaterThanOrEqual(beganAtMs); // The rest waits for its share of the link.

  frames.send(link, { epoch: 5, parts: parts("memory"), onEpochSent });
  link.progressedAtMs = 17;
  expect(frames.waitsSinceMs(link)).toBe(17);
  link.takeAll();
  const owedSinceMs = frames.waitsSinceMs(link);
  expect(owedSinceMs).toBeGreaterThanOrEqual(beganAtMs);

  frames.send(link, { epoch: 6, parts: parts("next"), onEpochSent });
  link.takeAll();
  expect(frames.waitsSinceMs(link)).toBe(owedSinceMs); // Later frames do not reset the timer of a hung standby.
  frames.acknowledge(5);
  expect(frames.waitsSinceMs(link)).toBeGreaterThanOrEqual(owedSinceMs);
  link.isClosed = true;
  expect(frames.waitsSinceMs(link)).toBe(-Infinity);
});

test("what was not acknowledged is sent again, and its timer restarts", () => {
  const [link, other, frames] = [new Link(), new Link(), new SentFrames()];
  let wholeCount = 0;
  for (const epoch of [5, 6, 7]) {
    frames.send(link, { epoch, parts: parts(`epoch ${epoch}`), onEpochSent: () => (wholeCount += 1) });
  }
  link.takeAll();
  frames.acknowledge(5);
  expect(frames.resend(other, 7)).toHaveLength(1);
  expect(other.sent).toEqual(["epoch 7"]);
  frames.acknowledge(6);
  other.progressedAtMs = 17;
  expect(frames.waitsSinceMs(other)).toBe(17);
  other.takeAll();
  expect(frames.waitsSinceMs(other)).toBeGreaterThan(17);
  expect(wholeCount).toBe(3);
});
