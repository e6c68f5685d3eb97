/** Tenant isolation on nodes: resource limits, and the pods that agents accept for a VM. */
import { describe, expect, test } from "@jest/globals";
import { planAssignmentChange } from "../../src/agent/core/assignment-change.ts";
import { planPair } from "../../src/agent/core/pair-assignment.ts";
import { HOOK_ANNOTATION } from "../../src/cluster/core/objects/hook-sidecars.ts";
import { summarizePair } from "../../src/cluster/core/objects/pair-brief.ts";
import { present } from "../../src/lib/assert.ts";
import { readObject, readObjects } from "../../src/lib/json-merge.ts";
import { type GuestAssignment } from "../../src/replication/core/assignment.ts";
import { GUESTS, nameOf, type SimulatedCluster } from "./cluster.ts";
import { Story } from "./story.ts";

const apply = (name: string): string => `apply ${name} nodes=node-a,node-b`;
const run = (story: Story, commands: string): Promise<void> => story.run(commands.replaceAll(";", "\n"));

async function begin(commands: string, settings: Partial<SimulatedCluster> = {}): Promise<Story> {
  const story = new Story();
  Object.assign(story.cluster, settings);
  await run(story, `node node-a; node node-b; ${commands}`);
  return story;
}

/** Lists the assignments of this node's agent. */
const listAssignments = ({ cluster }: Story, node: string): readonly GuestAssignment[] =>
  cluster.listPairs().flatMap((pair) => {
    const [object, annotations] = [{ ...nameOf(pair), generation: 1 }, pair.metadata.annotations ?? {}];
    return planPair(pair, { object, annotations, recoveryDirectory: "" }, node)?.assignment ?? [];
  });

function expectCondition({ cluster }: Story, name: string, type: string, reason: string): string {
  const { status } = cluster.get("ProtectedVM", { namespace: "shop", name }) ?? {};
  const condition = readObjects(status, "conditions").find((each) => each["type"] === type);
  expect(condition).toMatchObject({ reason });
  return JSON.stringify(condition);
}

describe("admission of a new VM", () => {
  test("while its first pod is refused it has no engine and no second replica, and delays no upgrade", async () => {
    const story = await begin(`${apply("web")}; wait 5`, { overQuota: "shop/" });
    expect([...listAssignments(story, "node-a"), ...listAssignments(story, "node-b")]).toEqual([]);
    expect(story.cluster.listKind("VirtualMachineInstance")).toHaveLength(1);
    expect(story.cluster.listKind("DataVolume")).toHaveLength(1);
    expect(story.cluster.listPairs().map((pair) => summarizePair(pair).isWhole)).toEqual([true]);
    story.cluster.overQuota = undefined;
    await run(story, "wait 9");
    expectCondition(story, "web", "Ready", "Protected");
  });

  test("it gets no GuestPair on full nodes", async () => {
    const story = await begin(`${apply("web")}; ${apply("www")}; wait 5`, { maxReplicasPerNode: 1 });
    expect(expectCondition(story, "www", "Stalled", "NodesMissing")).toContain("guests.maxReplicasPerNode");
    expect(story.cluster.listPairs()).toHaveLength(1);
  });

  test("it gets no engine if its nodes filled up while it waited for its pod", async () => {
    const story = await begin(`${apply("web")}; ${apply("www")}; wait 5`, { overQuota: "shop/www" });
    Object.assign(story.cluster, { overQuota: undefined, maxReplicasPerNode: 1 });
    await run(story, "wait 5");
    expectCondition(story, "www", "Stalled", "NodesMissing");
    expectCondition(story, "web", "Ready", "Protected");
    expect(listAssignments(story, "node-a")).toHaveLength(1);
  });

  test("another namespace's VM without a pod does not take its place", async () => {
    const story = await begin(`${apply("web")}; wait 2`, { overQuota: "shop/web", maxReplicasPerNode: 1 });
    const pair = present(story.cluster.listPairs()[0], "a pair");
    const sides = pair.spec.sides.map((side) => ({ ...side, vmi: { ...side.vmi, namespace: "bank" } }));
    story.cluster.erase("ProtectedVM", { namespace: "shop", name: "web" });
    story.cluster.patch("GuestPair", nameOf(pair), { spec: { sides } });
    await run(story, `${apply("www")}; wait 10`);
    expectCondition(story, "www", "Ready", "Protected");
  });
});

describe("launcher pods", () => {
  const readAccepted = (story: Story): unknown => listAssignments(story, "node-b")[0]?.launcherPods;
  const readActive = ({ cluster }: Story): unknown =>
    Object.keys(readObject(cluster.listKind("VirtualMachineInstance")[1]?.status, "activePods"));

  test("a running pair of an earlier release gets them without a new engine, and they follow a new instance", async () => {
    const story = await begin(`${apply("web")}; wait 10; forget web launcherPods`);
    const before = listAssignments(story, "node-b");
    expect(readAccepted(story)).toBeUndefined();
    await run(story, "wait 1");
    expect(planAssignmentChange(before, listAssignments(story, "node-b"))).toMatchObject([{ tag: "retuneGuest" }]);
    const first = readActive(story);
    expect(readAccepted(story)).toEqual(first);
    await run(story, "delete-vmi second/web; wait 6");
    expect(readAccepted(story)).toEqual(readActive(story));
    expect(readAccepted(story)).not.toEqual(first);
  });

  test("a user's instance with the replica's name has none", async () => {
    const story = await begin(`${apply("web")}; wait 1`);
    const { vmi: metadata } = present(story.cluster.listPairs()[0]?.spec.sides[1], "a second replica");
    const status = { phase: "Running", nodeName: "node-b", activePods: { foreign: "node-b" } };
    story.cluster.put({ apiVersion: "kubevirt.io/v1", kind: "VirtualMachineInstance", metadata, status });
    await run(story, "wait 2");
    expect(readAccepted(story)).toEqual([]);
  });
});

describe("a tenant's hook sidecar", () => {
  const image = "registry.example/tenant:1";
  const template = { metadata: { annotations: { [HOOK_ANNOTATION]: JSON.stringify([{ image }]) } } };
  const commands = `${apply("web")}; spec web ${JSON.stringify({ virtualMachineTemplate: { spec: { template } } })}; wait 4`;
  const listNamespaces = ({ cluster }: Story): unknown =>
    cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.namespace);

  test("runs in the tenant's namespace", async () => {
    expect(listNamespaces(await begin(commands))).toEqual(["shop", "shop"]);
  });

  test("runs in the shared namespace only if its image is allowed", async () => {
    const story = await begin(commands, { release: "earlier" });
    expect(listNamespaces(story)).toEqual(["shop"]);
    expect(expectCondition(story, "web", "Stalled", "NotProtectable")).toContain("hook.allowedSidecarImages");
    story.cluster.allowedSidecarImages = [image];
    await run(story, "wait 1");
    expect(listNamespaces(story)).toEqual(["shop", GUESTS]);
  });
});
