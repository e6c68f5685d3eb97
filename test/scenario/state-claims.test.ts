/** The claims on which replicas keep a VM's TPM and UEFI variables. */
import { expect, test } from "@jest/globals";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { present } from "../../src/lib/assert.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";

const label = "persistent-state-for";
const listClaims = ({ cluster }: PresetScenario): readonly ClusterObject[] =>
  cluster.listKind("PersistentVolumeClaim").filter(({ metadata }) => metadata.labels?.[label] !== undefined);

function expectOnePerReplica(scenario: PresetScenario): void {
  expect(scenario.readCondition("Ready")).toMatchObject({ reason: "Protected" });
  const replicas = scenario.cluster.listPairs().flatMap(({ spec }) => spec.sides.map(({ vmi }) => vmi.name));
  const claims = listClaims(scenario);
  expect(claims.map(({ metadata }) => metadata.labels?.[label]).toSorted()).toEqual(replicas.toSorted());
  expect(claims.flatMap(({ metadata }) => metadata.ownerReferences ?? [])).toEqual([]);
}

test("[persistent-state] a replica's claim is on its storage, outlives its VMI, and ends with the replica", async () => {
  const scenario = await PresetScenario.withTemplate("u1.medium", "windows.2k22");
  scenario.edit("ProtectedVM", {
    storage: { first: { storageClassName: "east" }, second: { storageClassName: "west" } },
  });
  await scenario.play("wait 15");
  const claims = listClaims(scenario);
  expect(claims.map(({ spec }) => spec?.["storageClassName"])).toEqual(["east", "west"]);
  await scenario.play("kill node-b; wait 15");
  expect(listClaims(scenario)).toEqual(claims);
  await scenario.addLargeNode("node-c");
  await scenario.play("power node-a off; wait 95");
  expectOnePerReplica(scenario);
  await scenario.play("delete web; wait 20");
  expect(listClaims(scenario)).toEqual([]);
});

test("an adopted VM starts where its claim is, and has only that one afterwards", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "windows.2k22");
  const metadata = { namespace: "shop", name: "restored", labels: { [label]: "web" } };
  const own = scenario.cluster.put({ apiVersion: "v1", kind: "PersistentVolumeClaim", metadata });
  scenario.cluster.bindTo(own, "node-b");
  await scenario.play(`${protectVm}; wait 20`);
  expectOnePerReplica(scenario);
  expect(scenario.cluster.listPairs()[0]?.spec.roles.primary).toBe("node-b");
  await scenario.play("kill node-b; wait 15; delete web; wait 30");
  expect(listClaims(scenario)).toEqual([own]);
});

test("a VM does not boot with an empty TPM when its owner's claim is lost", async () => {
  const scenario = await PresetScenario.withTemplate("u1.medium", "windows.2k22");
  await scenario.play("wait 15; shutdown node-a; wait 5");
  const { kind, metadata } = present(listClaims(scenario)[0], "the claim on node-a");
  scenario.cluster.erase(kind, metadata);
  await scenario.play("annotate web twinrun.dev/start true; wait 10");
  expect(scenario.readCondition("Stalled")).toMatchObject({
    reason: "VolumeLost",
    message: expect.stringContaining(metadata.name),
  });
  expect(listClaims(scenario)).toHaveLength(1);
});

test("a replica does not start while KubeVirt could pick either of two claims", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "windows.2k22");
  for (const name of ["original", "clone"]) {
    const metadata = { namespace: "shop", name, labels: { [label]: "web" } };
    scenario.cluster.put({ apiVersion: "v1", kind: "PersistentVolumeClaim", metadata });
  }
  await scenario.play(`${protectVm}; wait 10`);
  expect(scenario.readCondition("Stalled")).toMatchObject({ reason: "StorageUnusable" });
  expect(scenario.cluster.listKind("VirtualMachineInstance")).toEqual([]);
});
