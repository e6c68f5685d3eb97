/** The rules that select the copy from which a restore boots, on variations of an adopted VM that has failed over to node-b. */
import { expect, test } from "@jest/globals";
import { type PairView, viewPair } from "../../src/cluster/core/guest/pair-view.ts";
import type { Observed } from "../../src/cluster/core/guest/plan-types.ts";
import { ID_ANNOTATION, SUMMARY_ANNOTATION } from "../../src/cluster/core/objects/vm-identity.ts";
import type { GuestContext } from "../../src/cluster/core/pair/pair-spec.ts";
import { mayBeBackedUpCopy } from "../../src/cluster/core/sides/override-loser.ts";
import { findAnyContext } from "../../src/cluster/core/sides/pinned-context.ts";
import { findRestoredBootBlocker } from "../../src/cluster/core/sides/restored-peer.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, mergeJson, parseJsonObject, readPath, readText } from "../../src/lib/json-merge.ts";
import { planSummary, readSummary } from "../../src/operator/core/restore/replica-summary.ts";
import { findDatalessClaim, findUnrestoredObject } from "../../src/operator/core/restore/restored-claims.ts";
import { OperatorScenario } from "./scenario.ts";

const scenario = new OperatorScenario();
await scenario.run("node node-a\nnode node-b\nvm web stopped lan\napply web ref=web nodes=node-a,node-b\nwait 12");
await scenario.run("kill node-a\nwait 15");
const observed = present(scenario.cluster.observe("shop/web", { previous: undefined, refusal: undefined }, 0), "a VM");
const view = viewPair(observed, present(observed.pair, "a GuestPair"));
const context = present(findAnyContext(observed, view), "a context");

const change = <T extends object>(object: T, patch: Json): T => mergeJson(object as Json, patch) as T;
const withMetadata = (metadata: Json): Observed => ({
  ...observed,
  protectedVm: change(observed.protectedVm, { metadata }),
});
const withoutSummary = { annotations: { [SUMMARY_ANNOTATION]: null } };
const withoutOwner = { primary: undefined, notes: { ...view.notes, owner: undefined } };
const aloneOnA = { primary: view.sides[0], isInSync: false };

test.each<[string, Partial<PairView>, Json | undefined]>([
  ["the primary", {}, { node: "node-b", term: 2 }],
  ["the primary of a later term", { ...aloneOnA, term: 3 }, { node: "node-a", term: 3 }],
  ["the last owner, if a restored quorum names another", aloneOnA, { node: "node-b", term: 2 }],
  ["the quorum's owner before the first sync", withoutOwner, { node: "node-b", term: 1 }],
  ["no owner of a VM that has never run", { ...withoutOwner, isNew: true }, undefined],
])("the summary names %s", (_, changes, owner) => {
  const [action] =
    planSummary({ observed: withMetadata(withoutSummary), view: { ...view, ...changes } })?.actions ?? [];
  const summary = parseJsonObject(readText(action, "annotations", SUMMARY_ANNOTATION));
  expect([summary["disks"], readPath(summary, "notes", "owner")]).toEqual([["system"], owner]);
});

test.each([
  ["that is current", {}, {}],
  ["of a VM that is being deleted", { ...withoutSummary, deletionTimestamp: "2026-11-27T12:00:00Z" }, {}],
  ["of a backup that is being restored", { ...withoutSummary, uid: "restored" }, {}],
  ["during a live protection", withoutSummary, { spec: { liveProtection: {} } }],
])("the summary %s is not written", (_, metadata, patch) => {
  const pair = change(view.pair, patch);
  expect(planSummary({ observed: withMetadata(metadata), view: { ...view, pair } })).toBeUndefined();
});

const labels = { "velero.io/backup-name": "nightly", "velero.io/restore-name": "second" };
const editSummary = (from: string, to: string): Json => ({
  [SUMMARY_ANNOTATION]: observed.protectedVm.metadata.annotations?.[SUMMARY_ANNOTATION]?.replace(from, to),
});

test.each([
  ["from Velero", { labels }, true],
  ["from another product", { labels: { "twinrun.dev/restored": "true" } }, true],
  ["without a restore's label", {}, false],
  ["without any label", { labels: null }, false],
  ["that is missing", { labels, annotations: null }, false],
  ["under another name", { labels, name: "copy" }, false],
  ["in another namespace", { labels, namespace: "test" }, false],
  ["with another id", { labels, annotations: { [ID_ANNOTATION]: "shop/web/other" } }, false],
  ["without an id", { labels, annotations: { ...editSummary('"id"', '"x"'), [ID_ANNOTATION]: null } }, false],
  ["with a replica in the shared namespace", { labels, annotations: editSummary('"shop"', '"shared"') }, false],
  ["that is damaged", { labels, annotations: editSummary("sides", "x") }, false],
])("whether a summary %s counts", (_, metadata, counts) => {
  expect(readSummary(withMetadata(metadata)) !== undefined).toBe(counts);
});

const lostPair = { guest: observed.guest, term: 2 };

test.each<[string, Json, Json, boolean]>([
  ["of a VM that was never placed", {}, {}, true],
  ["of a restored VM", { labels }, {}, false],
  ["that was restored to another namespace", { labels, namespace: "test" }, {}, true],
  ["of a GuestPair that was just lost", {}, lostPair, false],
  ["that a lost GuestPair never had", { annotations: null }, lostPair, false],
  ["of a lost GuestPair", {}, { guest: observed.guest, stall: { reason: "PairLost", message: "" } }, false],
])("whether the summary %s is removed", (_, metadata, previous, isRemoved) => {
  const unplaced = { ...withMetadata(metadata), pair: undefined, previous };
  const removal = { actions: [{ tag: "annotateVm", annotations: { [SUMMARY_ANNOTATION]: null } }] };
  expect(planSummary({ observed: unplaced, view: undefined })).toEqual(isRemoved ? removal : undefined);
});

/** Gives all objects new uids and the restore's labels, and then patches the VirtualMachine and its claim on node-a. */
function restore(vmPatch: Json, claimPatch: Json): GuestContext {
  const renew = <T extends { readonly metadata: { readonly name: string } }>(object: T, patch: Json): T =>
    change(change(object, { metadata: { labels, uid: `new ${object.metadata.name}` } }), patch);
  const findClaim: Observed["findClaim"] = (name) => {
    const claim = observed.findClaim(name);
    return claim && renew(claim, name.name === "web-disk" ? claimPatch : {});
  };
  const virtualMachine = renew(present(context.source.virtualMachine, "a VirtualMachine"), vmPatch);
  const source = { ...context.source, virtualMachine };
  return { ...context, source, observed: { ...withMetadata({ labels }), findClaim } };
}

const CLAIM = "PersistentVolumeClaim web-disk";

test.each([
  ["all objects are restored", {}, {}, undefined],
  ["the VirtualMachine is the original", { uid: view.notes.virtualMachineUid }, {}, "VirtualMachine web"],
  ["a claim is the original", {}, { uid: view.notes.claims?.["node-a"]?.["system"] }, CLAIM],
  ["a claim is from another backup", {}, { labels: { "velero.io/backup-name": "weekly" } }, CLAIM],
  ["a claim is from an earlier restore", {}, { labels: { "velero.io/restore-name": "first" } }, CLAIM],
  ["a claim has no labels", {}, { labels: null }, CLAIM],
])("the foreign object, if %s", (_, vm, claim, expected) => {
  expect(findUnrestoredObject(restore({ metadata: vm }, { metadata: claim }), view, view.notes)).toBe(expected);
});

test("a VM without a VirtualMachine has only its claims checked", () => {
  const restored = restore({ metadata: { labels: null } }, {});
  const source = { ...restored.source, virtualMachine: undefined };
  expect(findUnrestoredObject({ ...restored, source }, view, view.notes)).toBeUndefined();
});

const unrecorded = { notes: { ...view.notes, claims: undefined } };

test.each<[string, Json, Partial<PairView>, boolean]>([
  ["without a source", {}, {}, true],
  ["without a source, from before the first sync", {}, unrecorded, true],
  ["of a VM that has never run", {}, { ...unrecorded, isNew: true }, false],
  ["of a disk that was just added", {}, { notes: { ...view.notes, claims: { "node-a": {} } } }, false],
  ["from a snapshot", { spec: { dataSource: { name: "snapshot" } } }, {}, false],
  ["that a data mover fills", { spec: { selector: { matchLabels: { a: "b" } } } }, {}, false],
  ["that names its volume", { spec: { volumeName: "retained" } }, {}, false],
  ["that is bound", { status: { phase: "Bound" } }, {}, false],
])("whether a claim %s has lost its data", (_, patch, changes, isDataless) => {
  const pending = mergeJson({ spec: { volumeName: "" }, status: { phase: "Pending" } }, patch);
  const found = findDatalessClaim(restore({}, pending), { ...view, ...changes }, view.sides[0]);
  expect(found).toBe(isDataless ? "web-disk" : undefined);
});

const AT = "2026-11-27T12:00:00Z";

/** The restore is confirmed for node-b, which the backup names as the owner of term 2. The patches are for node-a and the note. */
function confirm(report: Json | null, note: Json | null = {}): PairView {
  const content = { state: "Consistent", generation: { term: 3, isOwner: true } };
  const override = { at: AT, term: 4 };
  const peer = change(change(view.sides[0], { report: { override, isRetired: true, content } }), { report });
  const restored = { at: AT, term: 2, isRebuilt: true } as const;
  const confirmed = { otherVolumesOn: "node-b", restored, restoredClaims: ["new web-disk"] };
  const notes = change({ ...view.notes, override: confirmed }, { override: note });
  return { ...view, notes, sides: [peer, change(view.sides[1], { report: { override } })] };
}

const withGeneration = (generation: Json | null, state = "Consistent"): Json => ({ content: { state, generation } });
const blank = withGeneration(null, "Empty");

test.each<[string, Json | null, Json | null, "boots" | "waits" | "stalls"]>([
  ["was the owner of a later term", {}, {}, "stalls"],
  ["was the owner of the same term", withGeneration({ term: 2 }), {}, "stalls"],
  ["is newer, but outdated for its node", withGeneration({}, "Empty"), {}, "stalls"],
  ["is older, but not yet released", withGeneration({ term: 1 }), {}, "waits"],
  ["was the standby of a later term", withGeneration({ isOwner: false }), {}, "waits"],
  ["reports only what its node knows", { isRetired: null }, {}, "waits"],
  ["has data without a generation", withGeneration(null), {}, "waits"],
  ["reports no content", { content: null }, {}, "waits"],
  ["has not reported", null, {}, "waits"],
  ["was blank before it got a QEMU", { ...blank, wantedShape: "standby" }, {}, "waits"],
  ["is blank", blank, {}, "boots"],
  ["is released", {}, { released: { node: "node-a", term: 4 } }, "boots"],
  ["lost a later override", {}, { restored: { at: "earlier" } }, "boots"],
  ["came with its GuestPair", {}, { restored: { isRebuilt: null } }, "boots"],
  ["is that of a VM that has run since", {}, { otherVolumesOn: null }, "boots"],
  ["was never restored", {}, null, "boots"],
])("a VM whose other replica %s", (_, report, note, expected) => {
  const plans = {
    boots: undefined,
    waits: { actions: [], waitsFor: expect.stringMatching(/volumes on node-a .*--force-owner node-b .*--i-know/) },
    stalls: {
      actions: [],
      problem: {
        reason: "GenerationConflict",
        message: expect.stringMatching(/on node-a ran .*--force-owner node-a .*on node-b/),
      },
    },
  };
  expect(findRestoredBootBlocker(restore({}, {}), confirm(report, note))).toEqual(plans[expected]);
});

test("the boot does not wait before an engine has reported the confirmation", () => {
  expect(findRestoredBootBlocker(restore({}, {}), { ...confirm({}), sides: view.sides })).toBeUndefined();
});

test.each([
  ["a file system volume", {}, true],
  ["a Block volume", { spec: { volumeMode: "Block" } }, false],
  ["a lost claim", { status: { phase: "Lost" } }, false],
])("whether the boot waits for a replica with a TPM and %s", (_, claim, waits) => {
  const restored = restore({}, claim);
  const source = change(restored.source, { spec: { domain: { devices: { tpm: { persistent: true } } } } });
  const state = { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: { name: "state", uid: "state" } };
  const withTpm = { ...restored, source, observed: { ...restored.observed, listStateClaims: () => [state] } };
  expect(findRestoredBootBlocker(withTpm, confirm({})) !== undefined).toBe(waits);
});

const outdated = withGeneration({}, "Empty");

test.each<[string, Json | null, Json | null, boolean]>([
  ["restored and outdated", outdated, {}, true],
  ["blank", blank, {}, false],
  ["half resynced", withGeneration({}, "Inconsistent"), {}, false],
  ["without a report", null, {}, true],
  ["half resynced by its node's record", { ...withGeneration({}, "Inconsistent"), wantedShape: "standby" }, {}, true],
  ["outdated without a restore", outdated, null, false],
  ["outdated after the other was confirmed", outdated, { restored: null }, true],
  ["outdated on claims from after the restore", outdated, { restoredClaims: ["other"] }, false],
])("whether a replica that is %s may have the backup's data", (_, report, note, expected) => {
  const confirmed = confirm(report, note);
  expect(mayBeBackedUpCopy(restore({}, {}), confirmed, confirmed.sides[0])).toBe(expected);
});

test("an outdated replica on the claims that the VM wrote to does not have the backup's data", () => {
  const confirmed = confirm(outdated, { restoredClaims: Object.values(view.notes.claims?.["node-a"] ?? {}) });
  expect(mayBeBackedUpCopy(context, confirmed, confirmed.sides[0])).toBe(false);
});
