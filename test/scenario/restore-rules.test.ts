/** The rules that select the copy from which a restore boots, on variations of an adopted VM that has failed over to node-b. */
import { expect, test } from "@jest/globals";
import type { GuestNotes } from "../../src/api/notes-schema.ts";
import { encodeOverrideRequest, requestAnnotations } from "../../src/api/requests.ts";
import { RETIRED_VOLUMES_MAX, type RetiredNote } from "../../src/api/retired-volumes.ts";
import { type PairSide, type PairView, viewPair } from "../../src/cluster/core/guest/pair-view.ts";
import type { Observed } from "../../src/cluster/core/guest/plan-types.ts";
import { POPULATED_ANNOTATION } from "../../src/cluster/core/objects/backup-tools.ts";
import { ID_ANNOTATION, SUMMARY_ANNOTATION } from "../../src/cluster/core/objects/vm-identity.ts";
import { planLauncherPods } from "../../src/cluster/core/pair/launcher-pods.ts";
import type { GuestContext } from "../../src/cluster/core/pair/pair-spec.ts";
import {
  findOverrideLoser,
  findRestoredCopy,
  hasUncheckedBackup,
  mayBeBackedUpCopy,
} from "../../src/cluster/core/sides/override-loser.ts";
import { findAnyContext } from "../../src/cluster/core/sides/pinned-context.ts";
import { findHeldSide, findRestoredBootBlocker } from "../../src/cluster/core/sides/restored-peer.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, mergeJson, parseJsonObject, readPath, readText } from "../../src/lib/json-merge.ts";
import { planSummary, readSummary } from "../../src/operator/core/restore/replica-summary.ts";
import { planRestore } from "../../src/operator/core/restore/restore.ts";
import {
  findDatalessClaim,
  findUnrestoredObject,
  listRestoredUids,
} from "../../src/operator/core/restore/restored-claims.ts";
import { planRetirement, retireRestoredOrigin } from "../../src/operator/core/retirement/retired-notes.ts";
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
const checkUntil = "2026-11-27T12:02:00.000Z";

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
  ["shows neither data nor a generation", blank, {}, "waits"],
  ["is released", {}, { released: { node: "node-a", term: 4 } }, "boots"],
  ["lost a later override", {}, { restored: { at: "earlier" } }, "boots"],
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

test.each<[string, Json | null, true | null, number, boolean]>([
  ["with a GuestPair, before the timeout", null, null, 119_999, true],
  ["with a GuestPair, at the timeout", null, null, 120_000, false],
  ["with a GuestPair, after the timeout, if that has proved newer", {}, null, 120_000, true],
  [
    "with a GuestPair, after the timeout, if that was a later standby",
    withGeneration({ isOwner: false }),
    null,
    120_000,
    false,
  ],
  ["without a GuestPair, after the timeout", null, true, 120_000, true],
])("whether a VM waits for the other replica %s", (...row) => {
  const [, report, isRebuilt, elapsedMs, waits] = row;
  const restored = restore({}, {});
  const later = { ...restored, observed: { ...restored.observed, nowMs: Date.parse(AT) + elapsedMs } };
  const confirmed = { ...confirm(report, { restored: { isRebuilt, checkUntil } }), isInSync: false };
  expect(findRestoredBootBlocker(later, confirmed) !== undefined).toBe(waits);
  expect(findHeldSide(later, confirmed)?.node).toBe(waits ? "node-b" : "node-a");
});

test.each([
  ["newer", {}],
  ["older", withGeneration({ term: 1 })],
])("a replica whose node was down at the confirmation is held, although its last report calls it %s", (_, report) => {
  const confirmed = { ...confirm(report, { restored: { isRebuilt: null } }), isInSync: false };
  expect(findHeldSide(restore({}, {}), confirmed)?.node).toBe("node-a");
});

test("the boot does not wait before an engine has reported the confirmation", () => {
  expect(findRestoredBootBlocker(restore({}, {}), { ...confirm({}), sides: view.sides })).toBeUndefined();
});

test("no check is open before an engine has reported the confirmation", () => {
  expect(hasUncheckedBackup(restore({}, {}), { ...confirm({}), sides: view.sides }, view.sides[0])).toBe(true);
});

function restoreWithTpm(claimPatch: Json): GuestContext {
  const restored = restore({}, claimPatch);
  const source = change(restored.source, { spec: { domain: { devices: { tpm: { persistent: true } } } } });
  const state = { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: { name: "state", uid: "state" } };
  return { ...restored, source, observed: { ...restored.observed, listStateClaims: () => [state] } };
}

test.each([
  ["a file system volume", {}, true],
  ["a Block volume", { spec: { volumeMode: "Block" } }, false],
  ["a lost claim", { status: { phase: "Lost" } }, false],
])("whether the boot waits for a replica with a TPM and %s", (_, claim, waits) => {
  expect(findRestoredBootBlocker(restoreWithTpm(claim), confirm({})) !== undefined).toBe(waits);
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

const BLOCK = { spec: { volumeMode: "Block" } };
const LOST = { status: { phase: "Lost" } };
const PENDING = { status: { phase: "Pending" } };
const ORIGINAL_UID = present(view.notes.claims?.["node-a"]?.["system"], "a recorded claim");
const ORIGINAL = { metadata: { uid: ORIGINAL_UID } };

/** Restores a VM whose replica on node-a has a second disk, on the claim web-data. */
function restoreTwoDisks(systemPatch: Json, dataPatch: Json): GuestContext {
  const restored = restore({}, systemPatch);
  const system = present(observed.findClaim({ namespace: "shop", name: "web-disk" }), "a claim");
  const data = change(change(system, { metadata: { name: "web-data", uid: "new web-data" } }), dataPatch);
  const findClaim: Observed["findClaim"] = (name) =>
    name.name === "web-data" ? data : restored.observed.findClaim(name);
  const volumes = ["disk", "data"].map((name) => ({
    name: name === "disk" ? "system" : name,
    persistentVolumeClaim: { claimName: `web-${name}` },
  }));
  const disks = volumes.map(({ name }) => ({ name, disk: {} }));
  const source = change(restored.source, { spec: { volumes, domain: { devices: { disks } } } });
  return { ...restored, source, observed: { ...restored.observed, findClaim } };
}

const BOTH_CLAIMS = ["new web-disk", "new web-data"];

test.each<[string, Json, Json, string[], "is checked" | "is held" | "is not checked"]>([
  ["two file system volumes", {}, {}, BOTH_CLAIMS, "is checked"],
  ["a Block and a file system volume", BLOCK, {}, BOTH_CLAIMS, "is checked"],
  ["two Block volumes", BLOCK, BLOCK, BOTH_CLAIMS, "is held"],
  ["a Block volume, and a file system volume without data", BLOCK, {}, ["new web-disk"], "is held"],
  ["two Block volumes without data", BLOCK, BLOCK, [], "is not checked"],
  ["a file system volume and a lost one", {}, LOST, BOTH_CLAIMS, "is held"],
])("an unselected replica with %s", (...row) => {
  const [, system, data, restoredClaims, expected] = row;
  const [restored, confirmed] = [
    restoreTwoDisks(system, data),
    { ...confirm({}, { restoredClaims }), isInSync: false },
  ];
  const held = { "is checked": "node-b", "is held": "node-a", "is not checked": undefined };
  expect(hasUncheckedBackup(restored, confirmed, confirmed.sides[0])).toBe(expected === "is held");
  expect(findRestoredBootBlocker(restored, confirmed) !== undefined).toBe(expected === "is checked");
  expect(findHeldSide(restored, confirmed)?.node).toBe(held[expected]);
});

test("a replica on a Block volume is held, although its firmware state was restored to a file system", () => {
  const confirmed = { ...confirm({}, { restoredClaims: ["new web-disk", "state"] }), isInSync: false };
  expect(findHeldSide(restoreWithTpm(BLOCK), confirmed)?.node).toBe("node-a");
});

const older = withGeneration({ term: 1 });
const accepting = { ...older, isRetired: null };
const released = { released: { node: "node-a", term: 4 } };
const unlisted = { restoredClaims: ["other"] };

const IMPORTER = { dataSource: { apiGroup: "cdi.kubevirt.io", kind: "VolumeImportSource", name: "importer" } };
const SNAPSHOT = { dataSource: { apiGroup: "snapshot.storage.k8s.io", kind: "VolumeSnapshot", name: "snapshot" } };
const MOVER = { selector: { matchLabels: { restore: "first" } } };
/** Only Velero labels what it restores. */
const filledBy = (spec: Json): Json => ({ ...(mergeJson(BLOCK, { spec }) as object), metadata: { labels: null } });

/** A loser keeps its volumes and gets new ones. The engine of a released copy, or of a standby, lets them be overwritten. */
test.each<[string, Json, Json | null, Json | null, "loser" | "released copy" | "standby"]>([
  ["is older than the backup's owner", {}, older, {}, "released copy"],
  // A new volume matches its node's record of a disk that the VM never wrote to.
  ["is older, on a new claim", {}, older, { restoredClaims: ["other"], otherVolumesOn: null }, "released copy"],
  ["is older, but reports only after the boot", {}, older, { otherVolumesOn: null }, "loser"],
  ["is as new as the backup's owner", {}, withGeneration({ term: 2 }), {}, "loser"],
  ["is older, but was never restored", {}, older, null, "loser"],
  ["is older, but the backup's owner was not confirmed", {}, older, { restored: null }, "loser"],
  ["is older on a new claim, but another was confirmed", {}, older, { restored: null, restoredClaims: [] }, "loser"],
  ["is older, but lost a later override", {}, older, { restored: { at: "earlier" } }, "loser"],
  ["is older, but on the claim that the VM wrote to", ORIGINAL, older, {}, "loser"],
  ["accepts the primary", {}, { isRetired: null }, {}, "standby"],
  ["accepts the primary, which has booted without the check", {}, accepting, { otherVolumesOn: null }, "loser"],
  ["accepts the primary, but lost a later override", {}, accepting, { restored: { at: "earlier" } }, "loser"],
  ["is on a Block volume that its node calls older", BLOCK, older, {}, "loser"],
  ["is on a Block volume, and the list of restored claims is lost", BLOCK, older, { restoredClaims: null }, "loser"],
  ["is on a Block volume and accepts the primary", BLOCK, accepting, {}, "loser"],
  ["is on a Block volume and has not reported", BLOCK, null, {}, "loser"],
  ["is on a Block volume that was released", BLOCK, accepting, released, "standby"],
  ["is on a Block volume from after the restore", BLOCK, accepting, unlisted, "standby"],
  ["is on a Block volume that was restored late from a snapshot", filledBy(SNAPSHOT), accepting, unlisted, "loser"],
  ["is on a Block volume that was restored late by a data mover", filledBy(MOVER), accepting, unlisted, "loser"],
  ["is on a Block volume from a snapshot, without a restore", filledBy(SNAPSHOT), accepting, null, "standby"],
  ["has not reported on the claim that the VM wrote to", ORIGINAL, null, null, "loser"],
  [
    "has emptied the claim that the VM wrote to",
    ORIGINAL,
    { isRetired: null, content: { volumes: [{ state: "Empty" }] } },
    null,
    "standby",
  ],
])("the fate of an unselected replica that %s", (...row) => {
  const [, claim, report, note, expected] = row;
  const [restored, confirmed] = [restore({}, claim), { ...confirm(report, note), isInSync: false }];
  expect(findOverrideLoser(restored, confirmed)?.node).toBe(expected === "loser" ? "node-a" : undefined);
  expect(findRestoredCopy(restored, confirmed)?.node).toBe(expected === "released copy" ? "node-a" : undefined);
});

const blankVolume = { metadata: { uid: "blank" }, spec: { source: { blank: {} } } };
const importedVolume = { spec: { source: { http: { url: "https://backups.example.com/web.img" } } } };
const populated = (volume: Json): Json =>
  mergeJson(volume, { metadata: { annotations: { [POPULATED_ANNOTATION]: "web-disk" } } });

test.each<[string, Json, Json | undefined, boolean]>([
  ["that CDI creates blank", IMPORTER, blankVolume, false],
  ["that CDI creates blank without a CSI driver", {}, blankVolume, false],
  ["that CDI imports", IMPORTER, importedVolume, true],
  ["that CDI imports without a CSI driver", {}, importedVolume, true],
  ["whose DataVolume names a DataSource", {}, { spec: { sourceRef: { name: "backup" } } }, true],
  ["whose DataVolume has no spec", {}, {}, true],
  ["that is imported without a DataVolume", IMPORTER, undefined, true],
  ["that is imported for a restored DataVolume", IMPORTER, populated(blankVolume), true],
  ["that is created empty for a restored DataVolume", {}, populated(importedVolume), false],
  ["from a snapshot, beside a blank DataVolume", SNAPSHOT, blankVolume, true],
  ["without a source or a DataVolume", {}, undefined, false],
])("whether a late claim %s has a backup's data", (_, spec, volume, expected) => {
  const ownerReferences = volume === blankVolume ? [{ kind: "DataVolume", uid: "blank" }] : [];
  const restored = restore({}, mergeJson(filledBy(spec), { metadata: { ownerReferences } }));
  const findDataVolume: Observed["findDataVolume"] = (metadata) =>
    volume === undefined
      ? undefined
      : change({ apiVersion: "cdi.kubevirt.io/v1beta1", kind: "DataVolume", metadata }, volume);
  const changed = { ...restored, observed: { ...restored.observed, findDataVolume } };
  const confirmed = confirm(accepting, unlisted);
  expect(hasUncheckedBackup(changed, confirmed, confirmed.sides[0])).toBe(expected);
});

test.each<[string, boolean, Json, Json, boolean]>([
  ["the origin, whose claims were never recorded", true, { claims: null }, unlisted, true],
  ["a second replica with recorded claims", false, {}, unlisted, true],
  ["a stand-in", false, { claims: { "node-a": null } }, unlisted, false],
  ["a stand-in of a VM without recorded claims", false, { claims: null }, unlisted, false],
  ["a stand-in that came with the backup", false, { claims: null }, {}, true],
])("whether a claim with a selector has a backup's data on %s", (...row) => {
  const [, isOrigin, notes, note, expected] = row;
  const confirmed = confirm(accepting, note);
  const changed = { ...confirmed, notes: change(confirmed.notes, notes) };
  const side = { ...confirmed.sides[0], isOrigin };
  const restored = restore({}, filledBy(MOVER));
  // Only the origin's claim has this name.
  const findClaim: Observed["findClaim"] = (name) => restored.observed.findClaim({ ...name, name: "web-disk" });
  const renamed = { ...restored, observed: { ...restored.observed, findClaim } };
  expect(hasUncheckedBackup(renamed, changed, side)).toBe(expected);
});

test.each([
  ["booting", false],
  ["alone", true],
])("the check of a restored image ends as soon as the owner runs: it is %s", (state, isUnchecked) => {
  const { sides, ...confirmed } = confirm(accepting);
  const owner = change(sides[1], { report: { state } });
  const changed = { ...confirmed, sides: [sides[0], owner] as const, primary: owner };
  expect(hasUncheckedBackup(restore({}, {}), changed, sides[0])).toBe(isUnchecked);
});

test.each<[string, Partial<PairView>, number | undefined, boolean]>([
  ["that has never been in sync", {}, undefined, true],
  ["that was last in sync before the override", {}, 3, true],
  ["that was in sync in the override's term", {}, 4, false],
  ["that is in sync", { isInSync: true }, 3, false],
  ["of a VM without an override", { sides: view.sides }, 1, false],
])("whether a silent replica %s is a loser", (_, changes, inSyncTerm, isLoser) => {
  const silent = { ...confirm(null), isInSync: false, notes: { ...view.notes, inSyncTerm }, ...changes };
  expect(findOverrideLoser(context, silent)?.node).toBe(isLoser ? "node-a" : undefined);
});

test("a released replica holds no side back", () => {
  expect(findHeldSide(restore({}, {}), { ...confirm(older, released), isInSync: false })).toBeUndefined();
});

test.each<[string, GuestNotes["launcherPods"], Json]>([
  ["gets no pod", {}, {}],
  ["keeps its last pod", { "node-b": ["last"] }, { "node-b": ["last"] }],
])("a held owner %s, although its VMI runs", (_, launcherPods, expected) => {
  const [unnoted, running] = [{ ...view, notes: { ...view.notes, launcherPods } }, view.notes.launcherPods];
  expect(planLauncherPods(unnoted, observed.nowMs)).toEqual(running);
  expect(planLauncherPods(unnoted, observed.nowMs, view.sides[1])).toEqual({
    ...expected,
    "node-a": running?.["node-a"],
  });
});

test.each(["standby", "starting"])("a held peer loses its pod in the role %s, so that it has no QEMU", (role) => {
  const peer = change(view.sides[0], { report: { role } });
  const pods = planLauncherPods({ ...view, sides: [peer, view.sides[1]] }, observed.nowMs, peer);
  expect(pods).toEqual({ ...view.notes.launcherPods, "node-a": [] });
});

test("neither a missing VMI nor a foreign one gives a side a pod", () => {
  const foreign = change(view.sides[1], { vmi: { metadata: { annotations: null } } });
  const sides = [{ ...view.sides[0], vmi: undefined }, foreign] as const;
  expect(planLauncherPods({ ...view, sides, notes: { ...view.notes, launcherPods: {} } }, observed.nowMs)).toEqual({});
});

const STANDBY_UID = `new system-${view.sides[1].suffix}`;

test.each<[string, Json, boolean]>([
  ["that is bound", {}, true],
  ["that waits for its snapshot", { ...PENDING, spec: { dataSource: { name: "snapshot" } } }, true],
  ["without a source", PENDING, false],
  ["that is lost", LOST, false],
])("whether a claim %s counts as restored", (_, claim, counts) => {
  expect(listRestoredUids(restore({}, claim), view)).toEqual(counts ? ["new web-disk", STANDBY_UID] : [STANDBY_UID]);
});

test.each<[string, Json | null, Partial<PairView>, RetiredNote["reason"]]>([
  ["is still being restored", {}, {}, "Diverged"],
  ["is still being restored, and the VM is not in sync", {}, { isInSync: false }, "Diverged"],
  ["came without data", { restoredClaims: [] }, {}, "Replaced"],
  ["came without data, and the VM is not in sync", { restoredClaims: [] }, { isInSync: false }, "Replaced"],
  ["came without data, and the VM does not run", { restoredClaims: [] }, { primary: undefined }, "Diverged"],
  ["lost an override without a restore", { restoredClaims: null }, {}, "Replaced"],
  ["has seen no override", null, {}, "Replaced"],
])("the verdict on a pending claim that %s", (_, note, changes, reason) => {
  const confirmed = confirm({}, note);
  const leaving = { ...confirmed, primary: confirmed.sides[1], ...changes };
  const { notes } = planRetirement({
    context: restore({}, PENDING),
    view: leaving,
    notes: {},
    move: { moved: leaving.sides[0] },
  });
  expect(notes?.retired).toMatchObject([{ uid: "new web-disk", reason }]);
});

test.each([
  ["in sync", true, "Replaced"],
  ["not in sync", false, "Diverged"],
])("the verdict on a bound claim that was not restored, and is %s", (_, isInSync, reason) => {
  const confirmed = confirm({}, { restoredClaims: [] });
  const [leaving, move] = [
    { ...confirmed, primary: confirmed.sides[1], term: 4, isInSync },
    { moved: confirmed.sides[0] },
  ];
  const { notes } = planRetirement({ context: restore({}, {}), view: leaving, notes: {}, move });
  expect(notes?.retired).toMatchObject([{ uid: "new web-disk", reason }]);
});

const originNote: RetiredNote = {
  claim: "web-disk",
  namespace: "shop",
  uid: ORIGINAL_UID,
  disk: "system",
  node: "node-a",
  replica: "web",
  since: new Date(observed.nowMs).toISOString(),
  isOrigin: true,
  reason: "Diverged",
};
const otherNote = { ...originNote, claim: "other", uid: "other", replica: "web-other" };
const displacedOrigin = { node: "node-a", vmi: "web", uids: [ORIGINAL_UID] };

function displace(retired?: RetiredNote[]): PairView {
  return { ...view, notes: { ...view.notes, retired, override: { otherVolumesOn: "node-b", displacedOrigin } } };
}

test.each<[string, RetiredNote[] | undefined, RetiredNote[]]>([
  ["no notes", undefined, []],
  ["the notes of its former uid and of another replica", [originNote, otherNote], [otherNote]],
  [
    "the most notes",
    Array.from({ length: RETIRED_VOLUMES_MAX }, () => otherNote),
    Array.from({ length: RETIRED_VOLUMES_MAX - 1 }, () => otherNote),
  ],
])("a restored origin is retired again, if the GuestPair has %s", (_, retired, others) => {
  expect(retireRestoredOrigin(restore({}, {}), displace(retired))).toEqual({
    retired: [{ ...originNote, uid: "new web-disk" }, ...others],
    override: { otherVolumesOn: "node-b", displacedOrigin: { ...displacedOrigin, uids: ["new web-disk"] } },
  });
});

test("an origin is retired again if only one of its claims was restored", () => {
  const { retired } = retireRestoredOrigin(restoreTwoDisks(ORIGINAL, {}), displace()) ?? {};
  expect(retired?.map(({ uid }) => uid)).toEqual([ORIGINAL_UID, "new web-data"]);
});

test.each<[string, Json, PairView]>([
  ["that is not displaced", {}, view],
  ["that still has its claims", ORIGINAL, displace()],
  ["whose claim is lost", LOST, displace()],
])("an origin %s is not retired again", (_, claim, pairView) => {
  expect(retireRestoredOrigin(restore({}, claim), pairView)).toBeUndefined();
});

type Confirmation = {
  readonly node?: string;
  readonly metadata?: Json;
  readonly notes?: Partial<GuestNotes>;
  readonly down?: string;
};

/** Plans a restore whose GuestPair has no reports yet. `node` is the one that a user has confirmed. */
function planConfirmed({ node, metadata = {}, notes, down }: Confirmation): {
  actions: string[];
  override: GuestNotes["override"];
} {
  const restored = restore({}, {});
  const request =
    node === undefined ? null : encodeOverrideRequest({ who: "admin", node, why: "restore", at: AT, isCertain: true });
  const annotations = { [requestAnnotations.forceOwner]: request };
  const protectedVm = change(change(restored.observed.protectedVm, { metadata: { uid: "restored", annotations } }), {
    metadata,
  });
  const { virtualMachine } = restored.source;
  const pair = change(view.pair, { status: null });
  const stopped = { ...restored.observed, protectedVm, virtualMachine, pair, vmis: [], findVmi: () => undefined };
  const unreported = viewPair(stopped, pair);
  const withState = (side: PairSide): PairSide =>
    side.node === down ? change(side, { state: { unavailableSinceMs: 0 } }) : side;
  const sides = [withState(unreported.sides[0]), withState(unreported.sides[1])] as const;
  let override: GuestNotes["override"];
  const outcome = planRestore({
    observed: stopped,
    view: { ...unreported, sides, notes: { ...unreported.notes, ...notes } },
    updatePair: (_, updated) => {
      override = updated.notes.override;
      return [];
    },
  });
  return { actions: present(outcome?.actions, "a plan").map(({ tag }) => tag), override };
}

const deadline = new Date(observed.nowMs + 120_000).toISOString();
const rebuilt = { isPending: true } as const;
const laterOwner = { owner: { node: "node-a", term: 3 } };
const firstBasis = { at: "earlier", term: 2, isRebuilt: true } as const;

test.each<[string, Confirmation, Json | undefined]>([
  ["the backup's owner", { node: "node-b" }, { term: 2 }],
  ["the other replica", { node: "node-a" }, undefined],
  ["the backup's owner, whose peer is down", { node: "node-b", down: "node-a" }, { term: 2, checkUntil: undefined }],
  [
    "the backup's owner, in a later plan",
    { node: "node-b", notes: { override: { restored: { at: AT, term: 2, checkUntil } } } },
    { term: 2, checkUntil },
  ],
  [
    "the backup's owner, after an earlier one",
    { node: "node-b", notes: { override: { restored: { at: "earlier", term: 2, checkUntil } } } },
    { term: 2 },
  ],
  ["the backup's owner, which is down", { node: "node-b", down: "node-b" }, { term: 2 }],
  [
    "the owner of a rebuilt GuestPair, whose peer is down",
    { node: "node-b", notes: rebuilt, down: "node-a" },
    { term: 2, isRebuilt: true, checkUntil: undefined },
  ],
  ["the owner of a rebuilt GuestPair", { node: "node-b", notes: rebuilt }, { term: 2, isRebuilt: true }],
  ["that owner again", { node: "node-b", notes: { override: { restored: firstBasis } } }, { term: 2, isRebuilt: true }],
  ["the backup's owner, although the GuestPair has a later one", { node: "node-b", notes: laterOwner }, { term: 2 }],
  ["the later owner of a GuestPair that has outlived the backup", { node: "node-a", notes: laterOwner }, undefined],
  [
    "the GuestPair's owner, without a summary",
    { node: "node-a", metadata: withoutSummary, notes: laterOwner },
    { term: 3 },
  ],
  [
    "the first node, without any owner",
    { node: "node-a", metadata: withoutSummary, notes: { owner: undefined } },
    { term: 1 },
  ],
])("the proof that the peer is older, after a confirmation of %s", (_, confirmation, basis) => {
  const { override } = planConfirmed(confirmation);
  expect(override?.restored).toEqual(basis && { at: AT, checkUntil: deadline, ...basis });
  expect(override).toMatchObject({ otherVolumesOn: confirmation.node, restoredClaims: ["new web-disk", STANDBY_UID] });
});

test("the restored claims are recorded even if the backup has no record of its claims", () => {
  expect(planConfirmed({ node: "node-b", notes: { claims: undefined } }).override).toEqual({
    restored: { at: AT, term: 2, checkUntil: deadline },
    restoredClaims: ["new web-disk", STANDBY_UID],
  });
});

test("a restore records nothing before it is confirmed, and forgets nothing afterwards", () => {
  const override = { restored: firstBasis, restoredClaims: ["earlier"] };
  expect(planConfirmed({}).override).toBeUndefined();
  expect(planConfirmed({ notes: { override } }).override).toEqual(override);
});

test.each<[string, Json, Partial<GuestNotes>, boolean]>([
  ["that was rebuilt", {}, rebuilt, true],
  ["that was rebuilt from a summary that is gone", withoutSummary, rebuilt, true],
  ["that was rebuilt for a VM that has never run", {}, { ...rebuilt, owner: undefined }, true],
  ["that was backed up", {}, {}, false],
  ["that was backed up while it was pending", withoutSummary, { ...rebuilt, owner: undefined }, false],
])("whether a cancelled restore deletes a GuestPair %s", (_, metadata, notes, isDeleted) => {
  const { actions } = planConfirmed({ metadata: { ...metadata, deletionTimestamp: AT }, notes });
  expect(actions).toEqual([isDeleted ? "deleteObject" : "removeFinalizer"]);
});
