/** Backups that are restored into a new simulated cluster with an empty quorum, and deletions that would take a last copy. */
import { describe, expect, test } from "@jest/globals";
import { uuidOf } from "../../src/api/guest-names.ts";
import { type ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { ID_ANNOTATION } from "../../src/cluster/core/objects/vm-identity.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, mergeJson, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { asRestored, RESTORE_ORDER } from "../fixtures/cluster/restored-object.ts";
import { nameOf } from "./cluster.ts";
import { Story } from "./story.ts";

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

const run = (story: Story, commands: string): Promise<void> => story.run(commands.replaceAll(";", "\n"));

async function start(commands = "", operatorDies = false): Promise<Story> {
  const story = new Story(operatorDies);
  await run(story, `node node-a; node node-b; policy far objective=60; ${commands}`);
  return story;
}

const backUp = ({ cluster }: Story): readonly ClusterObject[] =>
  RESTORE_ORDER.flatMap((kind) => cluster.listKind(kind));

const originals = new Map<VmKind, Story>();

async function provideOriginal(kind: VmKind): Promise<Story> {
  const story = originals.get(kind) ?? (await start(`${VMS[kind]}; ${RUN_ALONE_ON_B}`));
  originals.set(kind, story);
  return story;
}

const edit = (object: ClusterObject, metadata: Json): ClusterObject => mergeJson(object, { metadata }) as ClusterObject;

function restore({ cluster }: Story, objects: readonly ClusterObject[]): void {
  for (const object of objects) {
    cluster.put(edit(asRestored(object), { uid: uuidOf(JSON.stringify(object.metadata)) }));
  }
}

const find = ({ cluster }: Story, kind = "ProtectedVM"): ClusterObject =>
  present(cluster.listKind(kind).at(-1), `a ${kind}`);
const readCondition = (story: Story, type: string): Json | undefined =>
  readObjects(find(story), "status", "conditions").find((condition) => condition["type"] === type);
const readStalled = (story: Story): string | undefined => readText(readCondition(story, "Stalled"), "reason");
const listClaims = (story: Story): readonly string[] =>
  story.names().filter((name) => name.startsWith("PersistentVolumeClaim"));
const listChanges = ({ lines }: Story): readonly string[] =>
  lines.filter((line) => /operator +(create|delete|patch|supersede)/.test(line));

/** The instance's spec has the VM's volumes, MAC addresses and firmware UUID. */
const describeVm = (story: Story): Json => ({
  primary: readPath(find(story), "status", "primary"),
  instance: story.cluster.listKind("VirtualMachineInstance").find(({ status }) => status?.["nodeName"] === "node-b")
    ?.spec,
  series: present(readText(find(story, "GuestPair"), "spec", "recovery", "guest", "uid"), "a series"),
  claims: listClaims(story),
});

function expectSameVm(story: Story, original: Story): void {
  expect(readCondition(story, "Ready")).toMatchObject({ reason: "Protected" });
  expect(describeVm(story)).toEqual(describeVm(original));
  expect(listChanges(story).filter((line) => /DataVolume|Claim|supersede/.test(line))).toEqual([]);
}

/** As 377fd027 stored them. */
async function backUpWithoutId(commands: string): Promise<Story> {
  return await start(`${commands}; ${RUN_ALONE_ON_B}; forget web id owner recovered; annotate web ${ID_ANNOTATION}`);
}

describe.each(KINDS)("a restored %s VM that ran alone on its second node", (kind) => {
  test.each([
    ["Velero's order", RESTORE_ORDER, false],
    ["reverse order, with an operator that dies after every action", RESTORE_ORDER.toReversed(), true],
  ])("waits for a confirmation, then is the same VM: %s", async (_, order, operatorDies) => {
    const [original, story] = [await provideOriginal(kind), await start("", operatorDies)];
    for (const each of order) {
      restore(story, original.cluster.listKind(each));
      await run(story, "wait 2");
    }
    expect(readCondition(story, "Stalled")).toMatchObject({
      reason: "RestoreUnconfirmed",
      message: expect.stringContaining("--force-owner node-b"),
    });
    expect(listChanges(story)).toEqual([]);
    await run(story, CONFIRM);
    expectSameVm(story, original);
    expect(readPath(find(story), "status", "recovery")).toEqual(readPath(find(original), "status", "recovery"));
  });

  test("stalls without its GuestPair, and its deletion leaves the volumes", async () => {
    const [original, story] = [await provideOriginal(kind), await start()];
    restore(
      story,
      backUp(original).filter((object) => object.kind !== "GuestPair"),
    );
    await run(story, "wait 3");
    expect(readStalled(story)).toBe("RestoreIncomplete");
    await run(story, "delete web; wait 2");
    expect([story.ends(), listChanges(story)]).toEqual([[], []]);
  });

  test("is the same VM from an earlier release's backup, and can be deleted afterwards", async () => {
    const [original, story] = [await backUpWithoutId(VMS[kind]), await start()];
    restore(story, [find(original)]);
    await run(story, "wait 2");
    expect(readStalled(story)).toBe("RestoreIncomplete");
    restore(story, backUp(original));
    await run(story, CONFIRM);
    expectSameVm(story, original);
    await run(story, "delete web; wait 14");
    expect(story.names().filter((name) => /twinrun|ProtectedVM|system-/.test(name))).toEqual([]);
  });
});

describe("a restore", () => {
  test("asks for an id that the backup lacks, and rejects another VM's", async () => {
    const [original, story] = [await backUpWithoutId("apply web nodes=node-a,node-b; wait 11"), await start()];
    restore(story, backUp(original));
    await run(story, `annotate web ${ID_ANNOTATION} shop/web/00000000-0000-4000-8000-999999999999; wait 1`);
    expect(readStalled(story)).toBe("RestoreIncomplete");
    await run(story, `annotate web ${ID_ANNOTATION} shop/web/${find(original).metadata.uid ?? ""}; wait 1`);
    expect(readStalled(story)).toBe("RestoreUnconfirmed");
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
    const story = await start();
    restore(
      story,
      backUp(await provideOriginal("adopted")).filter(({ metadata }) => !metadata.name.startsWith("system-")),
    );
    await run(story, CONFIRM);
    expect([readStalled(story), listChanges(story)]).toEqual(["RestoreIncomplete", []]);
    await run(story, `delete web; ${DISCARD}`);
    expect(story.names()).toEqual(["DRPolicy /far", "PersistentVolumeClaim shop/web-disk", "VirtualMachine shop/web"]);
    expect(find(story, "VirtualMachine").spec).toMatchObject({ runStrategy: "Halted" });
  });

  test("after GitOps has created a blank VM is a conflict, which a new ProtectedVM resolves", async () => {
    const [original, story] = [await provideOriginal("template"), await start()];
    const fromGit = (uid: string): ClusterObject => edit(find(original), { uid, annotations: null, finalizers: null });
    restore(story, [fromGit("first")]);
    await run(story, "wait 11");
    restore(
      story,
      backUp(original).filter(({ kind }) => kind !== "ProtectedVM"),
    );
    await run(story, "wait 1");
    expect([readStalled(story), readCondition(story, "Ready")?.["status"]]).toEqual(["IdentityConflict", "False"]);
    await run(story, "delete web; wait 10");
    restore(story, [fromGit("second")]);
    await run(story, CONFIRM);
    expect(describeVm(story)).toEqual(describeVm(original));
  });

  test("of the ProtectedVM alone resumes the running VM without a confirmation", async () => {
    const story = await start(VMS.adopted);
    const [vm, changes] = [find(story), listChanges(story)];
    story.cluster.erase(vm.kind, vm.metadata);
    restore(story, [vm]);
    await run(story, "wait 3");
    expect([readCondition(story, "Ready")?.["reason"], listChanges(story)]).toEqual(["Protected", changes]);
  });
});

describe("a copied manifest with the same id", () => {
  test("is a new VM under another name, and does not get the GuestPair in another namespace", async () => {
    const story = await start(VMS.template);
    const vm = find(story);
    restore(story, [edit(vm, { name: "copy" })]);
    await run(story, "wait 11");
    expect(new Set(story.cluster.listPairs().map(({ spec }) => spec.recovery?.guest.uid)).size).toBe(2);
    expect(listClaims(story)).toHaveLength(4);
    story.cluster.put(edit(vm, { namespace: "test", uid: uuidOf("test") }));
    const observed = story.cluster.observe("test/web", { previous: undefined, refusal: undefined }, 0);
    expect(observed).toMatchObject({ pair: undefined, dataVolumes: [] });
  });

  test("does not release the original's VirtualMachine when it is deleted", async () => {
    const story = await start(VMS.adopted);
    const before = story.lines.length;
    restore(story, [edit(find(story), { name: "copy" })]);
    await run(story, "wait 1; delete copy; wait 2");
    expect(story.lines.slice(before).filter((line) => line.includes("patch VirtualMachine"))).toEqual([]);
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
    const story = await start(`${VMS.adopted}; ${commands}; wait 6`);
    expect(readStalled(story)).toBe(reason);
    expect(listClaims(story).join()).toContain("shop/system-");
    await run(story, DISCARD);
    expect(story.names().filter((name) => /twinrun|ProtectedVM|system-/.test(name))).toEqual([]);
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
    const story = await start(`${VMS.adopted}; ${RUN_ALONE_ON_B}; mute node-b`);
    const pair = find(story, "GuestPair");
    const sides = readObjects(pair, "status", "sides").map((side) => ({ ...side, ...report }));
    story.cluster.setStatus(pair.kind, pair.metadata, { sides });
    await run(story, "wait 1; delete web; wait 1");
    expect(readStalled(story)).toBe("LastCopy");
  });

  test("moves into a new VirtualMachine while the deletion waits", async () => {
    const story = await start(`${VMS.adopted}; delete-vm web; wait 3; delete web; wait 2`);
    await run(story, "vm web stopped lan; overwrite web; wait 20");
    expect(story.lines.join()).toContain("hands over to node-a");
    expect(story.ends()).toEqual([]);
  });

  test("stays if it is a clone with the VM's label", async () => {
    const story = await start(VMS.template);
    const volume = find(story, "DataVolume");
    restore(story, [edit(volume, { namespace: "test" }), edit(volume, { name: "saved" })]);
    await run(story, "wait 3; delete web; wait 10");
    expect([story.ends().length, listClaims(story).length]).toEqual([0, 2]);
  });

  test("is not left to the garbage collector, even if an earlier release created the volume", async () => {
    const story = await start(VMS.template);
    const listOwners = (): readonly unknown[] =>
      story.cluster.listKind("DataVolume").flatMap(({ metadata }) => metadata.ownerReferences ?? []);
    expect(listOwners()).toEqual([]);
    const ownerReferences = [{ kind: "ProtectedVM", name: "web" }];
    story.cluster.patch("DataVolume", nameOf(find(story, "DataVolume")), { metadata: { ownerReferences } });
    await run(story, "wait 1");
    expect(listOwners()).toEqual([]);
  });
});
