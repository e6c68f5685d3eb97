/** Backups that are restored into a new simulated cluster with an empty quorum, and deletions that would take a last copy. */
import { describe, expect, test } from "@jest/globals";
import { uuidOf } from "../../src/api/guest-names.ts";
import { encodeReleaseBasis, RELEASE_VOLUMES_ANNOTATION } from "../../src/api/retired-volumes.ts";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { ID_ANNOTATION, SUMMARY_ANNOTATION } from "../../src/cluster/core/objects/vm-identity.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, mergeJson, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { asRestored, RESTORE_ORDER } from "../fixtures/cluster/restored-object.ts";
import { nameOf } from "./cluster.ts";
import { OperatorScenario } from "./scenario.ts";
import type { Volume } from "./volumes.ts";

const VMS = {
  template: "apply web nodes=node-a,node-b policy=far; wait 11",
  adopted: "vm web stopped lan; apply web ref=web nodes=node-a,node-b policy=far; wait 11",
  recovered: "keep shop/web 3; apply web recover=shop/web use=Takeover nodes=node-a,node-b policy=far; wait 21",
};
type VmKind = keyof typeof VMS;
const KINDS = Object.keys(VMS) as VmKind[];
const RUN_ALONE_ON_B = "power node-a off; wait 3";
const CONFIRM = "wait 1; force web node-b certain; wait 14";
const DISCARD = "annotate web twinrun.dev/discard-disks true; wait 9";

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

async function start(commands = "", operatorDies = false): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(operatorDies);
  await run(scenario, `node node-a; node node-b; policy far objective=60; ${commands}`);
  return scenario;
}

/** The volumes in the backups, by their claims. */
const saved = new WeakMap<ClusterObject, Volume | undefined>();

function backUp({ cluster }: OperatorScenario, kinds = RESTORE_ORDER): readonly ClusterObject[] {
  const objects = kinds.flatMap((kind) => cluster.listKind(kind));
  for (const object of objects) {
    saved.set(
      object,
      cluster.volumes.list().find(({ uid }) => uid === object.metadata.uid),
    );
  }
  return objects;
}

const originals = new Map<VmKind, OperatorScenario>();

async function provideOriginal(kind: VmKind): Promise<OperatorScenario> {
  const scenario = originals.get(kind) ?? (await start(`${VMS[kind]}; ${RUN_ALONE_ON_B}`));
  originals.set(kind, scenario);
  return scenario;
}

const edit = (object: ClusterObject, metadata: Json): ClusterObject => mergeJson(object, { metadata }) as ClusterObject;

function restore({ cluster }: OperatorScenario, objects: readonly ClusterObject[]): void {
  for (const object of objects) {
    const uid = uuidOf(JSON.stringify(object.metadata));
    const restored = cluster.put(edit(asRestored(object), { uid }));
    const volume = saved.get(object);
    if (volume !== undefined) {
      const { disk, content, record } = volume;
      Object.assign(cluster.volumes.fill(restored, disk), { content, record: structuredClone(record) });
    }
  }
}

const find = ({ cluster }: OperatorScenario, kind = "ProtectedVM"): ClusterObject =>
  present(cluster.listKind(kind).at(-1), `a ${kind}`);
const readCondition = (scenario: OperatorScenario, type: string): Json | undefined =>
  readObjects(find(scenario), "status", "conditions").find((condition) => condition["type"] === type);
const readStalled = (scenario: OperatorScenario): string | undefined =>
  readText(readCondition(scenario, "Stalled"), "reason");
const listClaims = (scenario: OperatorScenario): readonly string[] =>
  scenario.names().filter((name) => name.startsWith("PersistentVolumeClaim"));
const listChanges = ({ lines }: OperatorScenario): readonly string[] =>
  lines.filter((line) => /operator +(create|delete|patch|supersede)/.test(line));

/** The instance's spec has the VM's volumes, MAC addresses and firmware UUID. */
const describeVm = (scenario: OperatorScenario): Json => ({
  primary: readPath(find(scenario), "status", "primary"),
  instance: scenario.cluster.listKind("VirtualMachineInstance").find(({ status }) => status?.["nodeName"] === "node-b")
    ?.spec,
  series: present(readText(find(scenario, "GuestPair"), "spec", "recovery", "guest", "uid"), "a series"),
  claims: listClaims(scenario),
});

function expectSameVm(scenario: OperatorScenario, original: OperatorScenario): void {
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  expect(describeVm(scenario)).toEqual(describeVm(original));
  expect(listChanges(scenario).filter((line) => /DataVolume|Claim|supersede/.test(line))).toEqual([]);
}

/** As 0.1.0 stored them. */
async function backUpWithoutId(commands: string): Promise<OperatorScenario> {
  const annotations = `annotate web ${ID_ANNOTATION}; annotate web ${SUMMARY_ANNOTATION}`;
  return await start(`${commands}; ${RUN_ALONE_ON_B}; forget web id owner recovered; ${annotations}`);
}

describe.each(KINDS)("a restored %s VM that ran alone on its second node", (kind) => {
  test.each([
    ["Velero's order", RESTORE_ORDER, false],
    ["reverse order, with an operator that dies after every action", RESTORE_ORDER.toReversed(), true],
  ])("waits for a confirmation, then is the same VM: %s", async (_, order, operatorDies) => {
    const [original, scenario] = [await provideOriginal(kind), await start("", operatorDies)];
    for (const each of order) {
      restore(scenario, backUp(original, [each]));
      await run(scenario, "wait 2");
    }
    expect(readCondition(scenario, "Stalled")).toMatchObject({
      reason: "RestoreUnconfirmed",
      message: expect.stringContaining("--force-owner node-b"),
    });
    // A GuestPair that comes after its ProtectedVM is rebuilt meanwhile.
    expect(listChanges(scenario).filter((line) => !line.includes("create GuestPair"))).toEqual([]);
    await run(scenario, CONFIRM);
    expectSameVm(scenario, original);
    expect(readPath(find(scenario), "status", "recovery")).toEqual(readPath(find(original), "status", "recovery"));
  });

  test("stalls without its GuestPair or a summary of it, and its deletion leaves the volumes", async () => {
    const [original, scenario] = [await provideOriginal(kind), await start()];
    restore(
      scenario,
      backUp(original)
        .filter((object) => object.kind !== "GuestPair")
        .map((object) => edit(object, { annotations: { [SUMMARY_ANNOTATION]: null } })),
    );
    await run(scenario, "wait 3");
    expect(readStalled(scenario)).toBe("RestoreIncomplete");
    await run(scenario, "delete web; wait 2");
    expect([scenario.finalStates(), listChanges(scenario)]).toEqual([[], []]);
  });

  test("is the same VM from an earlier release's backup, and can be deleted afterwards", async () => {
    const [original, scenario] = [await backUpWithoutId(VMS[kind]), await start()];
    restore(scenario, [find(original)]);
    await run(scenario, "wait 2");
    expect(readStalled(scenario)).toBe("RestoreIncomplete");
    restore(scenario, backUp(original));
    await run(scenario, CONFIRM);
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
    expect({ ...describeVm(scenario), claims: [] }).toEqual({ ...describeVm(original), claims: [] });
    // Such a backup does not name the replica that ran the VM last.
    expect(readPath(find(scenario), "status", "retiredVolumes")).toMatchObject([
      { node: "node-a", reason: "Diverged" },
    ]);
    const uids = readObjects(find(scenario), "status", "retiredVolumes").map(({ uid }) => uid);
    const release = { id: "first", basis: encodeReleaseBasis(find(scenario).metadata.uid, undefined), uids };
    await run(scenario, `annotate web ${RELEASE_VOLUMES_ANNOTATION} ${JSON.stringify(release)}; wait 30`);
    await run(scenario, "delete web; wait 14");
    expect(scenario.names().filter((name) => /twinrun|ProtectedVM|system-/.test(name))).toEqual([]);
  });
});

describe("a restore", () => {
  test("asks for an id that the backup lacks, and rejects another VM's", async () => {
    const [original, scenario] = [await backUpWithoutId("apply web nodes=node-a,node-b; wait 11"), await start()];
    restore(scenario, backUp(original));
    await run(scenario, `annotate web ${ID_ANNOTATION} shop/web/00000000-0000-4000-8000-999999999999; wait 1`);
    expect(readStalled(scenario)).toBe("RestoreIncomplete");
    await run(scenario, `annotate web ${ID_ANNOTATION} shop/web/${find(original).metadata.uid ?? ""}; wait 1`);
    expect(readStalled(scenario)).toBe("RestoreUnconfirmed");
  });

  test("of a restored VM, with its status, keeps the first identity", async () => {
    const [original, first, second] = [await provideOriginal("adopted"), await start(), await start()];
    restore(first, backUp(original));
    await run(first, CONFIRM);
    restore(second, backUp(first));
    for (const object of [find(first), find(first, "GuestPair")]) {
      second.cluster.setStatus(object.kind, object.metadata, readPath(object, "status") as Json);
    }
    await run(second, "wait 2");
    expect(readStalled(second)).toBe("RestoreUnconfirmed");
    await run(second, CONFIRM);
    expectSameVm(second, original);
  });

  test("does not boot a replica whose claim is missing, and can be given up", async () => {
    const scenario = await start();
    restore(
      scenario,
      backUp(await provideOriginal("adopted")).filter(({ metadata }) => !metadata.name.startsWith("system-")),
    );
    await run(scenario, CONFIRM);
    expect([readStalled(scenario), listChanges(scenario)]).toEqual(["RestoreIncomplete", []]);
    await run(scenario, `delete web; ${DISCARD}`);
    expect(scenario.names()).toEqual([
      "DRPolicy /far",
      "PersistentVolumeClaim shop/web-disk",
      "VirtualMachine shop/web",
    ]);
    expect(find(scenario, "VirtualMachine").spec).toMatchObject({ runStrategy: "Halted" });
  });

  test("after GitOps has created a blank VM is a conflict, which a new ProtectedVM resolves", async () => {
    const [original, scenario] = [await provideOriginal("template"), await start()];
    const fromGit = (uid: string): ClusterObject => edit(find(original), { uid, annotations: null, finalizers: null });
    restore(scenario, [fromGit("first")]);
    await run(scenario, "wait 11");
    restore(
      scenario,
      backUp(original).filter(({ kind }) => kind !== "ProtectedVM"),
    );
    await run(scenario, "wait 1");
    expect([readStalled(scenario), readCondition(scenario, "Ready")?.["status"]]).toEqual([
      "IdentityConflict",
      "False",
    ]);
    await run(scenario, "delete web; wait 10");
    restore(scenario, [fromGit("second")]);
    await run(scenario, CONFIRM);
    expect(describeVm(scenario)).toEqual(describeVm(original));
  });

  test("of the ProtectedVM alone resumes the running VM without a confirmation", async () => {
    const scenario = await start(VMS.adopted);
    const [vm, changes] = [find(scenario), listChanges(scenario)];
    scenario.cluster.erase(vm.kind, vm.metadata);
    restore(scenario, [vm]);
    await run(scenario, "wait 3");
    expect([readCondition(scenario, "Ready")?.["reason"], listChanges(scenario)]).toEqual(["Protected", changes]);
  });
});

describe("a copied manifest with the same id", () => {
  test("is a new VM under another name, and does not get the GuestPair in another namespace", async () => {
    const scenario = await start(VMS.template);
    const vm = find(scenario);
    restore(scenario, [edit(vm, { name: "copy" })]);
    await run(scenario, "wait 11");
    expect(new Set(scenario.cluster.listPairs().map(({ spec }) => spec.recovery?.guest.uid)).size).toBe(2);
    expect(listClaims(scenario)).toHaveLength(4);
    scenario.cluster.put(edit(vm, { namespace: "test", uid: uuidOf("test") }));
    const observed = scenario.cluster.observe("test/web", { previous: undefined, refusal: undefined }, 0);
    expect(observed).toMatchObject({ pair: undefined, dataVolumes: [] });
  });

  test("does not release the original's VirtualMachine when it is deleted", async () => {
    const scenario = await start(VMS.adopted);
    const before = scenario.lines.length;
    restore(scenario, [edit(find(scenario), { name: "copy" })]);
    await run(scenario, "wait 1; delete copy; wait 2");
    expect(scenario.lines.slice(before).filter((line) => line.includes("patch VirtualMachine"))).toEqual([]);
  });
});

describe("the last copy of a disk", () => {
  test.each([
    ["the VirtualMachine was deleted", "delete-vm web; wait 3; delete web", "LastCopy"],
    ["its claim was deleted", "delete-volume shop/web-disk; delete web", "LastCopy"],
    ["the VM ran alone and was superseded", `${RUN_ALONE_ON_B}; vault superseded; wait 3; delete web`, "LastCopy"],
    [
      "the GuestPair has no reports",
      `${RUN_ALONE_ON_B}; mute node-b; delete-pair web; restore-pair web; delete web`,
      "LastCopy",
    ],
    ["the GuestPair is deleted at the same time", `${RUN_ALONE_ON_B}; delete-pair web; delete web`, "PairLost"],
  ])("is deleted only with consent if %s", async (_, commands, reason) => {
    const scenario = await start(`${VMS.adopted}; ${commands}; wait 6`);
    expect(readStalled(scenario)).toBe(reason);
    expect(listClaims(scenario).join()).toContain("shop/system-");
    await run(scenario, DISCARD);
    expect(scenario.names().filter((name) => /twinrun|ProtectedVM|system-/.test(name))).toEqual([]);
  });

  const conflict = {
    type: "InSync",
    status: "False",
    reason: "GenerationConflict",
    message: "",
    lastTransitionTime: "2026-11-27T12:00:00Z",
  };

  test.each([
    ["a restored quorum names the stale replica as the owner", { term: 2, primaryNode: "node-a", conditions: [] }],
    ["the replicas report a conflict of generations", { conditions: [conflict] }],
  ])("stays if %s", async (_, report) => {
    const scenario = await start(`${VMS.adopted}; ${RUN_ALONE_ON_B}; mute node-b`);
    const pair = find(scenario, "GuestPair");
    const sides = readObjects(pair, "status", "sides").map((side) => ({ ...side, ...report }));
    scenario.cluster.setStatus(pair.kind, pair.metadata, { sides });
    await run(scenario, "wait 1; delete web; wait 1");
    expect(readStalled(scenario)).toBe("LastCopy");
  });

  test("moves into a new VirtualMachine while the deletion waits", async () => {
    const scenario = await start(`${VMS.adopted}; delete-vm web; wait 3; delete web; wait 2`);
    await run(scenario, "vm web stopped lan; overwrite web; wait 20");
    expect(scenario.lines.join()).toContain("hands over to node-a");
    expect(scenario.finalStates()).toEqual([]);
  });

  test("stays if it is a clone with the VM's label", async () => {
    const scenario = await start(VMS.template);
    const volume = find(scenario, "DataVolume");
    restore(scenario, [edit(volume, { namespace: "test" }), edit(volume, { name: "saved" })]);
    await run(scenario, "wait 3; delete web; wait 10");
    expect([scenario.finalStates().length, listClaims(scenario).length]).toEqual([0, 2]);
  });

  test("is not left to the garbage collector, even if an earlier release created the volume", async () => {
    const scenario = await start(VMS.template);
    const listOwners = (): readonly unknown[] =>
      scenario.cluster.listKind("DataVolume").flatMap(({ metadata }) => metadata.ownerReferences ?? []);
    expect(listOwners()).toEqual([]);
    const ownerReferences = [{ kind: "ProtectedVM", name: "web" }];
    scenario.cluster.patch("DataVolume", nameOf(find(scenario, "DataVolume")), { metadata: { ownerReferences } });
    await run(scenario, "wait 1");
    expect(listOwners()).toEqual([]);
  });
});

test.each([
  ["node-b", []],
  ["node-a", ["node-b"]],
])("a confirmation on %s retires %j", async (node, expected) => {
  const [original, scenario] = [await start(`${VMS.adopted}; ${RUN_ALONE_ON_B}`), await start()];
  restore(scenario, backUp(original));
  await run(scenario, `wait 1; force web ${node} certain; wait 24`);
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  expect(readObjects(find(scenario), "status", "retiredVolumes").map((volume) => volume["node"])).toEqual(expected);
});
