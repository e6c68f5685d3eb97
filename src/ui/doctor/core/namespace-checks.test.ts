import { expect, test } from "@jest/globals";
import { buildClusterFacts, buildGuestFacts } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { buildVmView } from "../../../../test/fixtures/ui/vm-views.ts";
import type { ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import type { VmNamespaceFacts } from "./facts.ts";
import { checkGuest } from "./guest-checks.ts";

const build = (name: string, fields: Json = {}): ObjectHead => ({
  apiVersion: "v1",
  kind: "",
  metadata: { name },
  ...fields,
});
const buildClaim = (name: string): ObjectHead =>
  build(name, { spec: { storageClassName: "fast", resources: { requests: { storage: "10Gi" } } } });
const limit = (resource: string, used: string, hard: string): Partial<VmNamespaceFacts> => ({
  quotas: known([build("tenant", { spec: { hard: { [resource]: hard } }, status: { used: { [resource]: used } } })]),
});

const spec = {
  domain: { memory: { guest: "1Gi" } },
  volumes: [{ name: "system", persistentVolumeClaim: { claimName: "disk" } }],
};

/** The checks that do not pass for a VM with one replica, or two. */
function listProblems(facts: Partial<VmNamespaceFacts>, hasStandby = false, hasMacPool = false): readonly string[] {
  const primary = { node: "node-a", vmi: { namespace: "shop", name: "web-aaaaaa" } };
  const standby = { node: "node-b", vmi: { namespace: "shop", name: "web-bbbbbb" } };
  const vm = {
    ...buildVmView({ spec: { virtualMachineTemplate: { spec: { template: { spec } } } } }),
    status: hasStandby ? { primary, standby } : { primary },
  };
  const namespace = {
    object: known(build("shop")),
    quotas: known([]),
    limitRanges: known([build("defaults", { spec: { limits: [{ default: { memory: "128Mi" } }] } })]),
    claims: known(["disk", ...(hasStandby ? ["system-bbbbbb"] : [])].map(buildClaim)),
    ...facts,
  };
  return checkGuest(buildClusterFacts({ hasMacPool: known(hasMacPool) }), buildGuestFacts({ vm, namespace }))
    .findings.filter(({ level, check }) => level !== "ok" && ["Quota", "MacPool"].includes(check))
    .map(({ check }) => check);
}

test.each([
  ["pods", "1", "2"],
  ["memory", "1Gi", "2Gi"],
  ["persistentvolumeclaims", "1", "2"],
  ["requests.storage", "10Gi", "20Gi"],
  ["fast.storageclass.storage.k8s.io/requests.storage", "10Gi", "20Gi"],
])("a quota on %s needs space for the second replica", (resource, one, two) => {
  expect(listProblems(limit(resource, one, one))).toEqual(["Quota"]);
  expect(listProblems(limit(resource, one, two))).toEqual([]);
  expect(listProblems(limit(resource, two, two), true)).toEqual([]);
});

test("a quota on memory needs a default for the hook sidecar", () => {
  expect(listProblems({ ...limit("memory", "1Gi", "9Gi"), limitRanges: known([]) })).toEqual(["Quota"]);
});

test("quotas that cannot be read do not pass", () => {
  expect(listProblems({ quotas: { tag: "unknown", why: "forbidden" } })).toEqual(["Quota"]);
});

test("kubemacpool alerts unless it ignores the VM's namespace", () => {
  const metadata = { name: "shop", labels: { "mutatevirtualmachines.kubemacpool.io": "ignore" } };
  expect(listProblems({}, true, true)).toEqual(["MacPool"]);
  expect(listProblems({ object: known(build("shop", { metadata })) }, true, true)).toEqual([]);
});
