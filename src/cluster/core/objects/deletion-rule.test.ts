import { expect, test } from "@jest/globals";
import { decideDeletion, type DeletionEvidence, formatDeletionProof, type Survivor } from "./deletion-rule.ts";

const running: Survivor = {
  hadLastWrites: true,
  isInUse: true,
  disks: ["system", "data"],
  writtenUids: { system: "s", data: "d", detached: "gone" },
  intactUids: ["s", "d", "other"],
};
const stopped: Survivor = { ...running, isInUse: false };
const inspected: Survivor = { ...stopped, inspection: "Consistent" };
const named = { disk: "data", uid: "mine", writtenUid: "mine", isNew: false };

test.each<[string, DeletionEvidence, string]>([
  ["that no VM has run on", { isUnused: true }, "Unused"],
  ["that a user has given up", { isGivenUp: true }, "GivenUp"],
  ["whose survivor is in use", { survivor: running }, "SurvivorInUse"],
  [
    "whose survivor runs before its first sync",
    { named, survivor: { ...running, writtenUids: undefined } },
    "SurvivorInUse",
  ],
  ["that was being refilled", { named: { ...named, writtenUid: "former" }, survivor: running }, "SurvivorInUse"],
  ["whose survivor was inspected", { named, survivor: inspected }, "SurvivorInspected"],
])("a volume %s may be deleted", (_, evidence, proof) => {
  expect(decideDeletion(evidence)).toEqual({ tag: "permitted", proof });
});

test.each<[string, DeletionEvidence, string]>([
  ["without evidence", {}, "NoCurrentCopy"],
  ["that was used and not given up", { isUnused: false, isGivenUp: false }, "NoCurrentCopy"],
  ["whose survivor lacks writes", { survivor: { ...running, hadLastWrites: false } }, "NoCurrentCopy"],
  ["that the VM has not run with", { named: { ...named, disk: "new" }, survivor: running }, "DiskNotCopied"],
  [
    "that was added after the stop",
    { named, survivor: { ...inspected, writtenUids: { system: "s" } } },
    "DiskNotCopied",
  ],
  ["that an edit has just named", { named: { ...named, isNew: true }, survivor: running }, "DiskNotCopied"],
  ["without any record of claims", { named, survivor: { ...inspected, writtenUids: undefined } }, "DiskNotCopied"],
  [
    "whose identity is not recorded",
    { named: { ...named, uid: undefined, writtenUid: undefined }, survivor: inspected },
    "DiskNotCopied",
  ],
  ["that was exchanged after the stop", { named: { ...named, uid: "new" }, survivor: inspected }, "DiskNotCopied"],
  ["whose running survivor loses a claim", { survivor: { ...running, intactUids: ["s"] } }, "OtherClaims"],
  ["whose survivor has new claims", { survivor: { ...inspected, intactUids: ["x", "y"] } }, "OtherClaims"],
  ["whose survivor is known only from reports", { survivor: stopped }, "Uninspected"],
  ["whose survivor is empty", { survivor: { ...stopped, inspection: "Empty" } }, "Unusable"],
  ["whose survivor is half copied", { survivor: { ...stopped, inspection: "Inconsistent" } }, "Unusable"],
])("a volume %s stays", (_, evidence, code) => {
  expect(decideDeletion(evidence)).toEqual({ tag: "refused", code });
});

test("each proof has a text", () => {
  const proofs = ["Unused", "GivenUp", "SurvivorInUse", "SurvivorInspected"] as const;
  expect(proofs.map((proof) => formatDeletionProof({ tag: "permitted", proof }))).toEqual([
    "no VM has run on it",
    "a user has given it up",
    "the VM uses a replica that has its data",
    "a check has found its data on the other replica",
  ]);
});
