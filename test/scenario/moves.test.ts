/** Either replica moves to another node or storage class without a restart, and the end of the protection keeps the current disks. */
import { describe, expect, test } from "@jest/globals";
import { claimNameOf } from "../../src/cluster/core/guest/guest-source.ts";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { buildUnprotectConfirmation, decideUnprotectStep } from "../../src/ui/core/confirmations.ts";
import type { Setup } from "./random/cases.ts";
import { World } from "./random/world.ts";

const place = (...nodes: string[]): string => `spec db ${JSON.stringify({ placement: { nodeSelector: null, nodes } })}`;

function store(storageClassName: string, ...slots: string[]): string {
  const named = slots.length === 0 ? ["first", "second"] : slots;
  return `spec db ${JSON.stringify({ storage: Object.fromEntries(named.map((slot) => [slot, { storageClassName }])) })}`;
}

const start = (setup: Setup): Promise<World> => World.create({ nodesCount: 3, ...setup });
const readPlacement = (world: World): ReturnType<World["findCondition"]> => world.findCondition("PlacementMet");
const listNodes = ({ vm }: World): unknown => [vm?.status?.primary?.node, vm?.status?.standby?.node];
const listKind = ({ scenario }: World, kind: string) => scenario.cluster.listKind(kind);
const listClaimNames = (spec: Json | undefined): readonly string[] =>
  readObjects(spec, "volumes").flatMap((volume) => claimNameOf(volume) ?? []);

/** The class of each replica's claims. */
const listClasses = (world: World): unknown =>
  listKind(world, "VirtualMachineInstance").flatMap(({ spec }) =>
    listClaimNames(spec).map((name) =>
      readText(
        world.scenario.cluster.get("PersistentVolumeClaim", { namespace: "shop", name }),
        "spec",
        "storageClassName",
      ),
    ),
  );

/** Plays the step, and expects the VM to end up protected as specified, without a boot. */
async function move(world: World, step: string): Promise<void> {
  const { bootsCount } = world.oracle;
  await world.play(`${step}; wait 3`);
  await world.waitUntil(() => world.isReady && readPlacement(world)?.status === "True", 150);
  await world.play("wait 3");
  expect([world.isReady, readPlacement(world)?.status]).toEqual([true, "True"]);
  expect([world.oracle.bootsCount, world.oracle.violations]).toEqual([bootsCount, []]);
}

describe.each(["adopted", "live", "claim", "template"] as const)("a VM of the kind %s", (source) => {
  test("is protected on a spare node after its first node was retired", async () => {
    const world = await start({ source });
    await world.play(`${place("node-a", "node-b")}; maintain node-a; wait 20; power node-a off; wait 10`);
    world.scenario.cluster.erase("Node", { name: "node-a" });
    await move(world, place("node-c", "node-b"));
    expect(listNodes(world)).toEqual(["node-b", "node-c"]);
  });

  test("changes the class of both replicas, the standby first", async () => {
    const world = await start({ source, operatorDies: source === "adopted" });
    const { primary, standby } = present(world.vm?.status, "a status");
    await world.play(`${store("nvme")}; wait 2`);
    expect(readPlacement(world)).toMatchObject({ status: "False", reason: "ReplicaDiffers" });
    expect(readPlacement(world)?.message).toContain(`on ${standby?.node ?? ""} is not in the storage class nvme`);
    await move(world, "wait 0");
    expect([listNodes(world), listClasses(world)]).toEqual([
      [standby?.node, primary?.node],
      ["nvme", "nvme"],
    ]);
    const left = listKind(world, "PersistentVolumeClaim").filter(({ spec }) => spec?.["storageClassName"] !== "nvme");
    expect(left.map(({ metadata }) => metadata.name)).toEqual(source === "template" ? [] : ["db-disk"]);
  });
});

test("an adopted VM whose first node is lost gets a standby on a spare node, and its old claim is not backed up", async () => {
  const world = await start({ source: "adopted" });
  await move(world, "power node-a off; wait 70");
  expect([listNodes(world), world.vm?.status?.staleClaims]).toEqual([["node-b", "node-c"], ["db-disk"]]);
  await move(world, "power node-a on; virtctl start db; wait 10");
  expect(listKind(world, "VirtualMachineInstance").map(({ metadata }) => metadata.name)).not.toContain("db");
});

test.each([
  ["the spec", place("node-c", "node-b")],
  ["a label", "label node-a pool"],
])("a primary leaves the node that %s excludes, and the status says so until then", async (_, edit) => {
  const world = await start({ source: "adopted" });
  await world.play(`${edit}; wait 1`);
  expect(readPlacement(world)).toMatchObject({ status: "False", message: expect.stringContaining("excludes node-a") });
  await move(world, "wait 0");
  expect(listNodes(world)).toEqual(["node-b", "node-c"]);
});

test("unprotect names the claims that a moved VM gets, and warns of the old manifest", async () => {
  const world = await start({ source: "adopted" });
  const explain = (): string => buildUnprotectConfirmation(world.vm as ProtectedVmView).explains.join("\n");
  expect(explain()).not.toContain("manifest");
  await move(world, place("node-c", "node-b"));
  const [before, prompt] = [structuredClone(world.vm) as ProtectedVmView, explain()];
  await world.play("delete db; wait 60");
  const [claim = ""] = listClaimNames(readObject(listKind(world, "VirtualMachine")[0], "spec", "template", "spec"));
  const node = readText(listKind(world, "VirtualMachineInstance")[0], "status", "nodeName") ?? "";
  expect(prompt).toContain(`claim ${claim} instead of db-disk`);
  expect(prompt).toContain(`switches over to ${node}`);
  expect(prompt).toContain("Applying the old one would boot STALE disks");
  expect(decideUnprotectStep(undefined, before).message).toContain("has new claims instead of the stale db-disk");
});

test("one edit replaces both nodes and the class", async () => {
  const world = await start({ source: "adopted", hasTpm: true });
  await move(world, `node node-d; ${place("node-c", "node-d")}; ${store("nvme")}`);
  expect([listNodes(world), listClasses(world)]).toEqual([
    ["node-c", "node-d"],
    ["nvme", "nvme"],
  ]);
});

test.each([
  ["no node is eligible", place("node-x", "node-b"), "needs an eligible node"],
  ["reprotect is Manual", `spec db {"failover":{"reprotect":"Manual"}}; ${store("nvme")}`, "reprotect is Automatic"],
  ["its successor cannot start", `quota; ${store("nvme")}`, "needs its successor to start"],
])("a replica stays, and the VM stays protected, while %s", async (_, edit, message) => {
  const world = await start({ source: "adopted" });
  const before = world.pair?.spec.sides;
  await world.play(`${edit}; wait 20`);
  expect([world.isReady, world.pair?.spec.sides]).toEqual([true, before]);
  expect(readPlacement(world)).toMatchObject({ status: "False", message: expect.stringContaining(message) });
});

test("volumes that were prepared for a mistyped class are deleted, and not used", async () => {
  const world = await start({ source: "template" });
  await world.play(`quota; ${store("nmve", "second")}; wait 10`);
  await move(world, `heal; ${store("nvme", "second")}`);
  await world.play(`quota; ${store("nmve", "second")}; wait 10`);
  await move(world, store("nvme", "second"));
  const classes = listKind(world, "PersistentVolumeClaim").map(({ spec }) => spec?.["storageClassName"]);
  expect([classes, world.vm?.status?.retiredVolumes]).toEqual([[undefined, "nvme"], undefined]);
});

test("a stopped VM moves after its next start", async () => {
  const world = await start({ source: "adopted" });
  await world.play(`twinrun stop db; wait 15; ${store("nvme")}; wait 10`);
  expect(readPlacement(world)?.message).toContain("after the VM's next start");
  await world.play("twinrun start db; wait 8");
  await move(world, "wait 0");
  expect(listClasses(world)).toEqual(["nvme", "nvme"]);
});

test.each([
  ["class", store("nvme"), 'spec db {"storage":null}'],
  ["node", place("node-c", "node-b"), place("node-a", "node-b")],
])("an edit of the %s that 0.3.0 has ignored moves nothing until it is repeated", async (_, edit, revert) => {
  const world = await start({ source: "adopted" });
  const before = world.pair?.spec;
  await world.play(`operator off; ${edit}; forget db exemptions; operator on; wait 20`);
  await world.play('spec db {"start":{"order":2}}; wait 20');
  expect(world.pair?.spec).toEqual(before);
  expect(readPlacement(world)).toMatchObject({ status: "False", message: expect.stringContaining("only an edit") });
  await move(world, `${revert}; wait 2; ${edit}`);
  expect(listNodes(world)).toEqual(["node-b", edit.includes("nodes") ? "node-c" : "node-a"]);
});

test("the class in a new ProtectedVM does not move the VirtualMachine's own claims", async () => {
  const { scenario } = await start({ source: "template" });
  await scenario.run(`vm web stopped\napply web ref=web select=pool=x\n${store("nvme").replace("db", "web")}\nwait 40`);
  const { status } = present(scenario.cluster.get("ProtectedVM", { namespace: "shop", name: "web" }), "web");
  expect(readText(status, "primary", "vmi", "name")).toBe("web");
  expect(readObjects(status, "conditions").find(({ type }) => type === "PlacementMet")).toMatchObject({
    status: "True",
  });
});

describe.each<[string, Setup, string]>([
  [
    "both replicas changed nodes",
    { source: "adopted" },
    `${place("node-b", "node-c")}; wait 30; ${place("node-c", "node-a")}`,
  ],
  ["two changes of the class", { source: "live", hasTpm: true }, `${store("nvme")}; wait 60; ${store("sata")}`],
  ["a resize and a move", { source: "adopted", hasAddedDisk: true, operatorDies: true }, store("nvme", "first")],
])("unprotect after %s", (_, setup, moves) => {
  test.each(["running", "stopped"])("returns a %s VirtualMachine with the current disks", async (state) => {
    const world = await start(setup);
    await move(world, moves);
    await world.play(state === "stopped" ? "twinrun stop db; wait 15" : "wait 0");
    const { bootsCount } = world.oracle;
    await world.play("delete db");
    await world.waitUntil(() => world.vm === undefined, 90);
    const machine = present(listKind(world, "VirtualMachine")[0], "the VirtualMachine");
    expect([world.findCondition("Ready"), world.oracle.bootsCount]).toEqual([undefined, bootsCount]);
    expect(world.oracle.running?.metadata.name).toBe(state === "running" ? "db" : undefined);
    expect(JSON.stringify([machine, listKind(world, "DataVolume")])).not.toMatch(
      /twinrun\.dev|kubernetes\.io\/hostname/,
    );

    await world.scenario.run(`virtctl ${state === "running" ? "restart" : "start"} db`);
    await world.play("wait 10");
    expect([world.oracle.bootsCount, world.oracle.violations]).toEqual([bootsCount + 1, []]);
  });
});

test("unprotect leaves a moved VM protected until the VMI on its lost node is gone", async () => {
  const world = await start({ source: "adopted" });
  await move(world, "power node-a off; wait 70");
  await world.play("delete db; wait 10");
  expect(world.findCondition("Ready")?.message).toContain("its former VMI is still on node-a");
  expect(world.findCondition("InSync")?.status).toBe("True");
  await world.play("power node-a on; wait 30");
  expect([world.isDeleted, world.oracle.running?.metadata.name, world.oracle.violations]).toEqual([true, "db", []]);
});

test("the disks of a moved VM stay if its VirtualMachine is deleted with the ProtectedVM", async () => {
  const world = await start({ source: "adopted" });
  await move(world, place("node-b", "node-c"));
  await world.play("delete-vm db; delete db; wait 20");
  expect([world.findCondition("Stalled")?.reason, world.oracle.violations]).toEqual(["LastCopy", []]);
  expect(world.oracle.running).toBeDefined();
});
