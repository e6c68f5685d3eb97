/** The rules that select the copy from which a restore boots, on variations of an adopted VM that has failed over to node-b. */
import { expect, test } from "@jest/globals";
import { type PairView, viewPair } from "../../src/cluster/core/guest/pair-view.ts";
import type { Observed } from "../../src/cluster/core/guest/plan-types.ts";
import { ID_ANNOTATION, SUMMARY_ANNOTATION } from "../../src/cluster/core/objects/vm-identity.ts";
import type { GuestContext } from "../../src/cluster/core/pair/pair-spec.ts";
import { findAnyContext } from "../../src/cluster/core/sides/pinned-context.ts";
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
