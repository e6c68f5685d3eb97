/** Tenant isolation on nodes: resource limits, and the pods that agents accept for a VM. */
import { describe, expect, test } from "@jest/globals";
import { planAssignmentChange } from "../../src/agent/core/assignment-change.ts";
import { planPair } from "../../src/agent/core/pair-assignment.ts";
import { HOOK_ANNOTATION } from "../../src/cluster/core/objects/hook-sidecars.ts";
import { summarizePair } from "../../src/cluster/core/objects/pair-summary.ts";
import { present } from "../../src/lib/assert.ts";
import { readObject, readObjects } from "../../src/lib/json-merge.ts";
import type { GuestAssignment } from "../../src/replication/core/assignment.ts";
import { nameOf, type SimulatedCluster } from "./cluster.ts";
import { OperatorScenario } from "./scenario.ts";

const apply = (name: string): string => `apply ${name} nodes=node-a,node-b`;
const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

async function start(commands: string, settings: Partial<SimulatedCluster> = {}): Promise<OperatorScenario> {
  const scenario = new OperatorScenario();
  Object.assign(scenario.cluster, settings);
  await run(scenario, `node node-a; node node-b; ${commands}`);
  return scenario;
}

/** Lists the assignments of this node's agent. */
const listAssignments = ({ cluster }: OperatorScenario, node: string): readonly GuestAssignment[] =>
  cluster.listPairs().flatMap((pair) => {
    const [object, annotations] = [{ ...nameOf(pair), generation: 1 }, pair.metadata.annotations ?? {}];
    return planPair(pair, { object, annotations, recoveryDirectory: "" }, node)?.assignment ?? [];
  });

function expectCondition({ cluster }: OperatorScenario, name: string, type: string, reason: string): string {
  const { status } = cluster.get("ProtectedVM", { namespace: "shop", name }) ?? {};
  const condition = readObjects(status, "conditions").find((each) => each["type"] === type);
  expect(condition).toMatchObject({ reason });
  return JSON.stringify(condition);
}

describe("admission of a new VM", () => {
  test("while its first pod is refused it has no engine and no second replica, and delays no upgrade", async () => {
    const scenario = await start(`${apply("web")}; wait 5`, { overQuota: "shop/" });
    expect([...listAssignments(scenario, "node-a"), ...listAssignments(scenario, "node-b")]).toEqual([]);
    expect(scenario.cluster.listKind("VirtualMachineInstance")).toHaveLength(1);
    expect(scenario.cluster.listKind("DataVolume")).toHaveLength(1);
    expect(scenario.cluster.listPairs().map((pair) => summarizePair(pair).isRedundant)).toEqual([true]);
    scenario.cluster.overQuota = undefined;
    await run(scenario, "wait 9");
    expectCondition(scenario, "web", "Ready", "Protected");
  });

  test("it gets no GuestPair on full nodes", async () => {
    const scenario = await start(`${apply("web")}; ${apply("www")}; wait 5`, { maxReplicasPerNode: 1 });
    expect(expectCondition(scenario, "www", "Stalled", "NodesMissing")).toContain("guests.maxReplicasPerNode");
    expect(scenario.cluster.listPairs()).toHaveLength(1);
  });

  test("it gets no engine if its nodes filled up while it waited for its pod", async () => {
    const scenario = await start(`${apply("web")}; ${apply("www")}; wait 5`, { overQuota: "shop/www" });
    Object.assign(scenario.cluster, { overQuota: undefined, maxReplicasPerNode: 1 });
    await run(scenario, "wait 5");
    expectCondition(scenario, "www", "Stalled", "NodesMissing");
    expectCondition(scenario, "web", "Ready", "Protected");
    expect(listAssignments(scenario, "node-a")).toHaveLength(1);
  });

  test("another namespace's VM without a pod does not take its place", async () => {
    const scenario = await start(`${apply("web")}; wait 2`, { overQuota: "shop/web", maxReplicasPerNode: 1 });
    const pair = present(scenario.cluster.listPairs()[0], "a pair");
    const sides = pair.spec.sides.map((side) => ({ ...side, vmi: { ...side.vmi, namespace: "bank" } }));
    scenario.cluster.erase("ProtectedVM", { namespace: "shop", name: "web" });
    scenario.cluster.patch("GuestPair", nameOf(pair), { spec: { sides } });
    await run(scenario, `${apply("www")}; wait 10`);
    expectCondition(scenario, "www", "Ready", "Protected");
  });
});

describe("launcher pods", () => {
  const readAccepted = (scenario: OperatorScenario): unknown => listAssignments(scenario, "node-b")[0]?.launcherPods;
  const readActive = ({ cluster }: OperatorScenario): unknown =>
    Object.keys(readObject(cluster.listKind("VirtualMachineInstance")[1]?.status, "activePods"));

  test("a running pair of an earlier release gets them without a new engine, and they follow a new instance", async () => {
    const scenario = await start(`${apply("web")}; wait 10; forget web launcherPods`);
    const before = listAssignments(scenario, "node-b");
    expect(readAccepted(scenario)).toBeUndefined();
    await run(scenario, "wait 1");
    expect(planAssignmentChange(before, listAssignments(scenario, "node-b"))).toMatchObject([
      { tag: "reconfigureGuest" },
    ]);
    const first = readActive(scenario);
    expect(readAccepted(scenario)).toEqual(first);
    await run(scenario, "delete-vmi second/web; wait 6");
    expect(readAccepted(scenario)).toEqual(readActive(scenario));
    expect(readAccepted(scenario)).not.toEqual(first);
  });

  test("a user's instance with the replica's name has none", async () => {
    const scenario = await start(`${apply("web")}; wait 1`);
    const { vmi: metadata } = present(scenario.cluster.listPairs()[0]?.spec.sides[1], "a second replica");
    const status = { phase: "Running", nodeName: "node-b", activePods: { foreign: "node-b" } };
    scenario.cluster.put({ apiVersion: "kubevirt.io/v1", kind: "VirtualMachineInstance", metadata, status });
    await run(scenario, "wait 2");
    expect(readAccepted(scenario)).toEqual([]);
  });
});

describe("a tenant's hook sidecar", () => {
  const image = "registry.example/tenant:1";
  const template = { metadata: { annotations: { [HOOK_ANNOTATION]: JSON.stringify([{ image }]) } } };
  const commands = `${apply("web")}; spec web ${JSON.stringify({ virtualMachineTemplate: { spec: { template } } })}; wait 4`;
  const listNamespaces = ({ cluster }: OperatorScenario): unknown =>
    cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.namespace);

  test("runs in the tenant's namespace", async () => {
    expect(listNamespaces(await start(commands))).toEqual(["shop", "shop"]);
  });
});
