import { expect, test } from "@jest/globals";
import { listUpgradeBlockers } from "./upgrade-blockers.ts";

test.each([
  [["-netdev", "user,id=n"], "protected", false, 1],
  [["-nic", "user"], "holding", false, 1],
  [["--netdev", "id=n,type=user"], "protected", false, 1],
  [["-netdev", "type=user,id=n"], "protected", false, 1],
  [["-netdev", "user,id=n"], "protected", true, 0],
  [["-netdev", "user,id=n"], "alone", false, 0],
  [["-netdev", "user,id=n"], undefined, false, 0],
  [["-netdev", "tap,id=user", "-name", "user"], "protected", false, 0],
])("%j in the state %s, with allowUserNetworking: %s, has %d blockers", (args, state, isAllowed, count) => {
  const report = state === undefined ? undefined : { state, tracker: "dirtyLog" };
  expect(listUpgradeBlockers({ guest: "web", args, hasOutdatedShim: false, report }, isAllowed)).toEqual(
    Array.from({ length: count }, () => expect.stringMatching(/^VM web: .*allowUserNetworking: true/)),
  );
});

test.each([
  [true, "dirtyLog", /^VM web: .*shim of a release before 0\.5\.0/],
  [false, "softDirty", /^VM web: .*set tracker: auto.*Linux 6\.7/],
])("an outdated shim (%s) or the tracker %s is a blocker in any state", (hasOutdatedShim, tracker, message) => {
  const running = { guest: "web", args: [], hasOutdatedShim, report: { state: "alone", tracker } };
  expect(listUpgradeBlockers(running, true)).toEqual([expect.stringMatching(message)]);
});
