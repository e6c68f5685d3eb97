/** The claims on which replicas keep a VM's TPM and UEFI variables. */
import { expect, test } from "@jest/globals";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { NOTES_ANNOTATION } from "../../src/cluster/core/objects/guest-notes.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readPath } from "../../src/lib/json-merge.ts";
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
  await scenario.play("wait 15; unclean-stops; shutdown node-a; wait 5");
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

test("a stop, a start and a hardware change retain both claims and the UUID that names the TPM's directory", async () => {
  const scenario = await PresetScenario.withTemplate("u1.medium", "windows.2k22");
  const readDomains = (...path: string[]): unknown[] =>
    scenario.cluster.listKind("VirtualMachineInstance").map(({ spec }) => readPath(spec, "domain", ...path));
  await scenario.play("wait 15");
  const before = [listClaims(scenario), readDomains("firmware", "uuid")];
  await scenario.play('grace 3; spec web {"runState":"Stopped"}; wait 20; spec web {"runState":"Running"}; wait 60');
  scenario.edit("ProtectedVM", { hardware: { instancetype: "u1.large", restartAt: scenario.cluster.iso() } });
  await scenario.play("wait 90");
  expect(readDomains("memory", "guest")).toEqual(["8Gi", "8Gi"]);
  expectOnePerReplica(scenario);
  expect([listClaims(scenario), readDomains("firmware", "uuid")]).toEqual(before);
});

function editDomain(scenario: PresetScenario, domain: Json): void {
  scenario.edit("ProtectedVM", { virtualMachineTemplate: { spec: { template: { spec: { domain } } } } });
}

test("a disk that outlives its ProtectedVM retains the TPM that unlocks it", async () => {
  const scenario = new PresetScenario();
  await scenario.play("node node-a; node node-b; apply web nodes=node-a,node-b claim");
  editDomain(scenario, { devices: { tpm: { persistent: true } } });
  await scenario.play("wait 15");
  expectOnePerReplica(scenario);
  const [first] = listClaims(scenario);
  await scenario.play("kill node-a; wait 15; delete web; wait 30");
  expect(scenario.cluster.listKind("ProtectedVM")).toEqual([]);
  expect(listClaims(scenario)).toEqual([first]);
});

test("a UEFI VM that was shut down under 0.1.0, which left no claim and no record of claims, starts", async () => {
  const scenario = new PresetScenario();
  await scenario.play("engines earlier; node node-a; node node-b; apply web nodes=node-a,node-b");
  editDomain(scenario, { firmware: { bootloader: { efi: { secureBoot: false, persistent: true } } } });
  await scenario.play("wait 15; shutdown node-a; wait 60");
  listClaims(scenario).forEach(({ kind, metadata }) => scenario.cluster.erase(kind, metadata));
  const { metadata } = present(scenario.cluster.listKind("GuestPair")[0], "the pair");
  const notes = { ...(JSON.parse(metadata.annotations?.[NOTES_ANNOTATION] ?? "") as Json), claims: undefined };
  scenario.cluster.patch(
    "GuestPair",
    { namespace: metadata.namespace ?? "", name: metadata.name },
    {
      metadata: { annotations: { [NOTES_ANNOTATION]: JSON.stringify(notes) } },
    },
  );
  await scenario.play("engines current; annotate web twinrun.dev/start true; wait 30");
  expectOnePerReplica(scenario);
});
