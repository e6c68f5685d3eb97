import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import type { StreamKind } from "../../../api/guest-streams.ts";
import {
  stepConsoleStream,
  initConsoleStream,
  type StreamEffect,
  type StreamEvent,
  type StreamSide,
} from "./stream-state.ts";

const sideOn = (node: string, uid?: string): StreamSide => ({
  node,
  vmi: { namespace: "shop", name: `web-${node}` },
  uid,
});
const [a, b] = [sideOn("node-a"), sideOn("node-b")];
const runsOn = (side: StreamSide): StreamEvent => ({ tag: "primaryObserved", side });

/** Each effect in a word or two, in the order in which the events caused them. */
function follow(kind: StreamKind, ...events: readonly StreamEvent[]): readonly string[] {
  let stream = initConsoleStream(kind, a);
  return events.flatMap((event) => {
    const step = stepConsoleStream(stream, event);
    stream = step.stream;
    return step.effects.map(formatEffect);
  });
}

function formatEffect(effect: StreamEffect): string {
  switch (effect.tag) {
    case "open":
      return `open ${effect.side.node}`;
    case "close":
      return `close ${effect.why}`;
    case "notify":
      return effect.message;
    case "setTimer":
      return `wake ${effect.afterMs}`;
  }
}

const brokeOff: StreamEvent = { tag: "disconnected" };
const woke: StreamEvent = { tag: "timerExpired" };
const opened: StreamEvent = { tag: "opened" };
const refused: StreamEvent = { tag: "refused" };

test("a serial console follows to the other side, whether the disconnect or the takeover is seen first", () => {
  expect(follow("serial", runsOn(a), runsOn(b), opened)).toEqual(["open node-b", textWith("node-b")]);
  expect(follow("serial", brokeOff, runsOn(b), opened)).toEqual(["wake 10000", "open node-b", textWith("node-b")]);
});

test("a VNC client must reconnect, because the other side's QEMU does not know what was drawn", () => {
  expect(follow("screen", runsOn(b), runsOn(a), opened)).toEqual(["close moved"]);
  expect(follow("screen", brokeOff, runsOn(b))).toEqual(["wake 10000", "close moved"]);
});

test("a stream that ends while the guest stays where it is ends for the client; a serial console is not reclaimed", () => {
  expect(follow("screen", brokeOff, runsOn(a), woke)).toEqual(["wake 10000", "close broken"]);
  expect(follow("serial", brokeOff, runsOn(a), woke)).toEqual(["wake 10000", "close takenOver"]);
});

test("a guest that boots again in a new instance of the same name is another side", () => {
  expect(follow("serial", runsOn(sideOn("node-a", "1")), runsOn(sideOn("node-a", "1")), runsOn(a))).toEqual([]);
  expect(follow("serial", runsOn(sideOn("node-a", "1")), runsOn(sideOn("node-a", "2")))).toEqual(["open node-a"]);
});

test("opening the new side's serial console is retried for a limited time", () => {
  expect(follow("serial", runsOn(b), refused, woke, opened)).toEqual([
    "open node-b",
    "wake 1000",
    "open node-b",
    textWith("node-b"),
  ]);
  const attempts = Array.from({ length: 61 }, () => [refused, woke]).flat();
  expect(follow("serial", runsOn(b), ...attempts).at(-1)).toBe("close broken");
});

test("a user who loses the stream or the permission is notified once", () => {
  expect(follow("serial", { tag: "claimed", by: "bob" }, { tag: "permissionLost" }, brokeOff)).toEqual([
    "close takenOver",
  ]);
  expect(follow("screen", { tag: "permissionLost" })).toEqual(["close forbidden"]);
});
