import { expect, test } from "@jest/globals";
import { shouldRejoin, type PeerRoleReport } from "./rejoin.ts";

const rest = { at: "2026-11-27T12:00:00Z", term: 3 };
const alone: PeerRoleReport = {
  node: "node-a",
  role: "primary",
  state: "alone",
  term: 3,
  primaryNode: "node-a",
  reportedAt: "2026-11-27T12:05:00Z",
};

test.each<[string, Partial<PeerRoleReport>, boolean]>([
  ["has booted the guest again", {}, true],
  ["runs the guest in a later term", { term: 4 }, true],
  ["has been silent since before the shutdown", { reportedAt: "2026-11-27T11:59:00Z" }, false],
  ["has not reported the shutdown yet", { reportedAt: "2026-11-27T12:00:05Z" }, false],
  ["believes in an earlier term, so that this side may be the owner", { term: 2 }, false],
  ["names another owner", { primaryNode: "node-b" }, false],
  ["is still booting", { state: "booting" }, false],
  ["is shut down as well", { role: "ended", state: "ended" }, false],
])("a shut-down side whose peer %s", (_when, difference, expected) => {
  expect(shouldRejoin(rest, { ...alone, ...difference })).toBe(expected);
});

test("a side that does not know its term stays shut down: it may be the owner", () => {
  expect(shouldRejoin({ ...rest, term: 0 }, alone)).toBe(false);
});
