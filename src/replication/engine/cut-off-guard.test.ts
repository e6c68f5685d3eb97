import { expect, test } from "@jest/globals";
import { record } from "../../../test/fixtures/replication/protocol-side.ts";
import type { PairStoreReport, WitnessKind } from "../core/pair-store-report.ts";
import type { QuorumChange, QuorumRecord } from "../core/quorum-record.ts";
import type { Side } from "../core/side-state.ts";
import { CutOffGuard } from "./cut-off-guard.ts";

const pending = {} as Side["ask"];

const buildReport = (standing: PairStoreReport["standing"], kind: WitnessKind = "none"): PairStoreReport =>
  ({ standing, witness: { kind } }) as PairStoreReport;

function cutOff(report: PairStoreReport | undefined) {
  const store = { report };
  const guard = new CutOffGuard(() => store.report);
  guard.isCutOff = true;
  const isBlocked = (tag: QuorumChange["tag"] = "takeOver", peerState: QuorumRecord["peerState"] = "InSync"): boolean =>
    guard.findBlocker({ tag }, { node: "b", record: { ...record, peerState } }) !== undefined;
  const pass = (seconds: number, ask = pending): void =>
    Array.from({ length: seconds }).forEach(() => guard.tick({ ask }));
  return { store, guard, isBlocked, pass };
}

test.each([
  ["takeOver", "InSync", true],
  ["runAlone", "InSync", true],
  ["replacePeer", "InSync", true],
  ["handOver", "InSync", false],
  ["runAlone", "Stale", false],
] as const)("on a node that is cut off, %s on a record that is %s waits: %s", (tag, peerState, expected) => {
  const { isBlocked, pass } = cutOff(buildReport("Sole"));
  pass(60);
  expect(isBlocked(tag, peerState)).toBe(expected);
});

test("a witness, or another kind of store, decides by itself", () => {
  expect(cutOff(buildReport("Sole", "quorum")).isBlocked()).toBe(false);
  expect(cutOff(undefined).isBlocked()).toBe(false);
});

test("a store that stops responding still has no witness", () => {
  const { store, isBlocked, pass } = cutOff(buildReport("Paired"));
  pass(1);
  store.report = undefined;
  expect(isBlocked()).toBe(true);
});

test("servers that are still connected decide, once the report is newer than the request", () => {
  const { isBlocked, pass } = cutOff(buildReport("Paired"));
  pass(60, null);
  pass(3);
  expect(isBlocked()).toBe(true);
  pass(1);
  expect(isBlocked()).toBe(false);
});

test("a request that has waited leaves the servers time to reconnect after an uplink returns", () => {
  const { guard, isBlocked, pass } = cutOff(buildReport("Sole"));
  expect(isBlocked()).toBe(true);
  guard.isCutOff = false;
  pass(9);
  expect(isBlocked()).toBe(true);
  pass(1);
  expect(isBlocked()).toBe(false);
});

test("an earlier loss of the uplinks does not delay a failover", () => {
  const { guard, isBlocked, pass } = cutOff(buildReport("Paired"));
  pass(5, null);
  guard.isCutOff = false;
  expect(isBlocked()).toBe(false);
});
