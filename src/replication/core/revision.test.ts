import { expect, test } from "@jest/globals";
import type { Message } from "./messages.ts";
import { downgradeMessage, PROTOCOL_REVISION } from "./revision.ts";

test.each<readonly [Message, number, Message]>([
  [{ tag: "heartbeat", sequence: 1, echo: 2, waitedUs: 3 }, 2, { tag: "heartbeat", sequence: 1, echo: 2 }],
  [{ tag: "guestDied", epoch: 7, session: "2.n.1" }, 3, { tag: "guestDied", epoch: 7 }],
])("%j is sent without its new fields to a peer older than revision %i", (message, revision, old) => {
  expect(downgradeMessage(message, revision - 1)).toEqual(old);
  expect(downgradeMessage(message, 0)).toEqual(old);
  expect(downgradeMessage(message, revision)).toEqual(message);
  expect(downgradeMessage(message, PROTOCOL_REVISION)).toEqual(message);
});
