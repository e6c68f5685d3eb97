import { expect, test } from "@jest/globals";
import { buildGuestPair } from "../../../../test/fixtures/cluster/resources.ts";
import type { GuestPair } from "../../../api/guest-pair.ts";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { planReplicaLabels, type ReplicaPod, type ReplicaRouting, WITHHELD_ANNOTATION } from "./replica-labels.ts";

const sharedLabel = { "vmi.kubevirt.io/id": "web" };
const unselected = { "kubevirt.io": "virt-launcher", "twinrun.dev/guest": "web", tier: "front" };
const all = { ...unselected, ...sharedLabel, app: "web" };

const report = (node: string, term: number, role = "primary"): Json => ({
  node,
  term,
  role,
  primaryNode: node,
  conditions: [],
});
const routeBy = (...sides: Json[]): ReplicaRouting => ({
  pair: buildGuestPair({}, { sides }) as unknown as GuestPair,
  sharedLabel,
  selectors: [sharedLabel, { app: "web", tier: "front" }, { tier: "back" }, { "kubevirt.io": "virt-launcher" }, {}],
  hasEnded: false,
});
const onA = routeBy(report("node-a", 1));
const onB = routeBy(report("node-a", 1), report("node-b", 2));

const newPod = (node: string | undefined, annotations = {}): ReplicaPod => ({
  metadata: { namespace: "shop", name: "pod", labels: { ...all, "vmi.kubevirt.io/id": "web-bbbbbb" }, annotations },
  node,
  isPaused: false,
});

/** Applies the plan, and checks that a second pass changes nothing. */
function apply(pod: ReplicaPod, routing: ReplicaRouting): ReplicaPod {
  const patched = mergeJson(pod, { metadata: planReplicaLabels(pod, routing).patch }) as ReplicaPod;
  expect(planReplicaLabels(patched, routing)).toEqual({ patch: {}, hasTakenOver: false });
  return patched;
}

const startStandby = (): ReplicaPod => apply({ ...apply(newPod("node-b"), onA), isPaused: true }, onA);

test("no Service selects a new standby until it is paused", () => {
  expect(apply(newPod(undefined), onA).metadata.labels).toEqual(unselected);
  expect(apply(newPod("node-b"), routeBy()).metadata.labels).toEqual(unselected);
  expect(startStandby().metadata.labels).toEqual(all);
});

test("a standby that resumes before its agent reports the failover loses no label", () => {
  expect(apply({ ...startStandby(), isPaused: false }, onA).metadata.labels).toEqual(all);
});

test("a standby whose QEMU has ended leaves the Services", () => {
  expect(apply(startStandby(), { ...onA, hasEnded: true }).metadata.labels).toEqual(unselected);
});

test("each failover removes the former primary, despite its stale report", () => {
  expect(apply(apply(newPod("node-a"), onA), onB).metadata.labels).toEqual(unselected);
  expect(planReplicaLabels(startStandby(), onB).hasTakenOver).toBe(true);
  const promoted = { ...apply(startStandby(), onB), isPaused: false };
  expect(promoted.metadata.labels).toEqual(all);
  expect(apply(promoted, routeBy(report("node-a", 3), report("node-b", 2))).metadata.labels).toEqual(unselected);
});

test("a restart of the primary's agent changes nothing", () => {
  const restarting = routeBy(report("node-a", 1), report("node-b", 2, "starting"));
  expect(apply(newPod("node-a"), restarting).metadata.labels).toEqual(unselected);
  expect(apply(newPod("node-b"), restarting).metadata.labels).toEqual(all);
});

test.each<Partial<ReplicaRouting>>([{ pair: undefined }, { selectors: [] }])("labels return with %p", (change) => {
  const { labels, annotations } = apply(apply(newPod("node-b"), onA), { ...onA, ...change }).metadata;
  expect({ labels, annotations }).toEqual({ labels: all, annotations: {} });
});

test("an annotation from the tenant's template yields no reserved label", () => {
  const pod = newPod("node-a", { [WITHHELD_ANNOTATION]: "twinrun.dev/hook=plugin,kubevirt.io/created-by=1,x" });
  expect(apply(pod, onA).metadata.labels).toEqual(all);
});
