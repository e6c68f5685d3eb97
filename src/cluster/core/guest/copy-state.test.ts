import { expect, test } from "@jest/globals";
import type { PairReport } from "../objects/cluster-objects.ts";
import { type CopyEvidence, evaluateCopy } from "./copy-state.ts";

const REPORTS = {
  silent: {},
  consistent: { content: { state: "Consistent" } },
  empty: { content: { state: "Empty" } },
  halfCopied: { content: { state: "Inconsistent" } },
  stopped: { content: { state: "Consistent", isCleanStop: true } },
  stoppedEarlier: { content: { state: "Consistent", isCleanStop: true }, term: 1 },
  unrestored: { content: { state: "Consistent", isCleanStop: true }, snapshots: { isIncomplete: true } },
};

test.each<[CopyEvidence["run"], keyof typeof REPORTS, keyof typeof REPORTS, string]>([
  ["inSync", "consistent", "consistent", "current current"],
  ["inSync", "silent", "silent", "current unknown"],
  ["alone", "consistent", "consistent", "current outdated"],
  ["alone", "consistent", "stopped", "current outdated"],
  ["alone", "consistent", "halfCopied", "current unusable"],
  ["unreported", "consistent", "consistent", "unknown unknown"],
  ["off", "silent", "silent", "unknown unknown"],
  ["off", "consistent", "consistent", "current outdated"],
  ["off", "stopped", "stopped", "current current"],
  ["off", "stopped", "stoppedEarlier", "current outdated"],
  ["off", "stopped", "unrestored", "current outdated"],
  ["off", "consistent", "stopped", "current unknown"],
  ["off", "empty", "stopped", "unusable unknown"],
])("the VM is %s, its owner %s and its standby %s: %s", (run, owner, standby, expected) => {
  const reports = [
    { node: "a", term: 2, ...REPORTS[owner] },
    { node: "b", term: 2, ...REPORTS[standby] },
  ] as unknown as readonly PairReport[];
  expect(["a", "b"].map((node) => evaluateCopy(node, { reports, term: 2, owner: "a", run })).join(" ")).toBe(expected);
});
