import { expect, test } from "@jest/globals";
import { blocksRollback } from "./rollback.ts";

const divided = { protocol: 5, isProtocolAccepted: false, reports: [{ peerRevision: 4 }, { peerRevision: 0 }] };

test.each([
  ["one of its guests has an engine of the first release at the other side", {}, true],
  ["that happens in an upgrade, whose operator knows of protocols", { isProtocolAccepted: true }, false],
  ["its engines understand those of the first release", { protocol: 4 }, false],
  ["no other side of its guests has gone back yet", { reports: [{ peerRevision: 4 }, {}] }, false],
])("an agent blocks a rollback if %s: %j %s", (_, change, blocks) => {
  expect(blocksRollback({ ...divided, ...change })).toBe(blocks);
});
