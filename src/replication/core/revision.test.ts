import { expect, test } from "@jest/globals";
import type { Message } from "./messages.ts";
import { assumeResponse, downgradeMessage, PROTOCOL_REVISION } from "./revision.ts";

const shape = { qemuVersion: "10.0.0", machine: "q35", ramBlocks: [], disks: [], devices: [] };
const hello = { tag: "hello", version: 4, guest: "g", node: "a", term: 1, shape } as const;
const welcome = { tag: "welcome", version: 4, node: "b", term: 1, holds: null, disksKnown: false } as const;
const changesEnd = { tag: "changesEnd", session: "2.n.1", knownDisks: [] } as const;

test.each<readonly [Message, number, Message]>([
  [{ tag: "heartbeat", sequence: 1, echo: 2, timeoutMs: 500 }, 10, { tag: "heartbeat", sequence: 1, echo: 2 }],
  [{ tag: "heartbeat", sequence: 1, echo: 2, waitedUs: 3 }, 2, { tag: "heartbeat", sequence: 1, echo: 2 }],
  [{ tag: "guestDied", epoch: 7, session: "2.n.1" }, 3, { tag: "guestDied", epoch: 7 }],
  [{ ...hello, checksLoad: true, engine: "n" }, 8, hello],
  [{ ...hello, serial: { lineage: "1/0/a", serial: 3 } }, 9, hello],
  [{ ...welcome, proof: "Compared" }, 9, welcome],
  [{ ...changesEnd, doubts: ["BlockDevice"] }, 9, changesEnd],
])("%j is sent without its new fields to a peer older than revision %i", (message, revision, old) => {
  expect(downgradeMessage(message, revision - 1)).toEqual(old);
  expect(downgradeMessage(message, 0)).toEqual(old);
  expect(downgradeMessage(message, revision)).toEqual(message);
  expect(downgradeMessage(message, PROTOCOL_REVISION)).toEqual(message);
});

test("a standby without the load check is not sent its requests, and is not waited for", () => {
  const session = "2.n.1";
  expect(assumeResponse({ tag: "checkLoad", session }, 7)).toEqual({ tag: "loadChecked", session });
  expect(assumeResponse({ tag: "loadState", session, epoch: 3 }, 7)).toEqual({ tag: "stateLoaded", session });
  expect(assumeResponse({ tag: "checkLoad", session }, PROTOCOL_REVISION)).toBeUndefined();
  expect(assumeResponse({ tag: "resume", session }, 7)).toBeUndefined();
});

test("a standby that cannot insert the primary's CD sees a machine with another device", () => {
  const withCd = { ...hello, cd: `claim.${"0".repeat(64)}` };
  expect(downgradeMessage(withCd, 10)).toEqual({
    ...hello,
    shape: { ...shape, devices: [{ model: "inserted CD", count: 1 }] },
  });
  expect([downgradeMessage(hello, 10), downgradeMessage(withCd, 11)]).toEqual([hello, withCd]);
});
