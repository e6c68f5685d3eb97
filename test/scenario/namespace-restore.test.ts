/** Backups of a VM's namespace alone, which lack the GuestPair, and are restored into a cluster with an empty quorum. */
import { describe, expect, test } from "@jest/globals";
import { uuidOf } from "../../src/api/guest-names.ts";
import { encodeOverrideRequest, requestAnnotations } from "../../src/api/requests.ts";
import {
  IMPORT_ENDPOINT_ANNOTATION,
  POPULATED_ANNOTATION,
  RESTORE_LABELS,
} from "../../src/cluster/core/objects/backup-tools.ts";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { SUMMARY_ANNOTATION } from "../../src/cluster/core/objects/vm-identity.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, mergeJson, parseJsonObject, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { planProtectedVm } from "../../src/operator/core/protected-vm.ts";
import { asRestoredFrom } from "../fixtures/cluster/restored-object.ts";
import { LOCAL_ANNOTATION, nameOf } from "./cluster.ts";
import { OperatorScenario } from "./scenario.ts";
import type { Volume, Write } from "./volumes.ts";

const VMS = {
  template: "apply web nodes=node-a,node-b",
  adopted: "vm web stopped lan; apply web ref=web nodes=node-a,node-b",
  imported: "claim web; apply web nodes=node-a,node-b claim",
  "template with a TPM and a CD": "apply web nodes=node-a,node-b tpm cd",
  "adopted with a TPM": "vm web stopped lan tpm; apply web ref=web nodes=node-a,node-b",
};
const BLOCK_VM = `${VMS.template} block`;
const ADOPTED_BLOCK_VM = "vm web stopped lan block; apply web ref=web nodes=node-a,node-b";
const FAIL_OVER = "kill node-a; wait 15";
const RUN_ALONE_ON_B = "power node-a off; wait 3";
const RESTORE_LABEL = "velero.io/restore-name";
const CLAIM = "PersistentVolumeClaim";

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

async function start(commands = "", operatorDies = false): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(operatorDies);
  scenario.cluster.hasCsiDriver = true;
  await run(scenario, `node node-a; node node-b; ${commands}`);
  return scenario;
}

const find = ({ cluster }: OperatorScenario, kind = "ProtectedVM"): ClusterObject =>
  present(cluster.listKind(kind).at(-1), `a ${kind}`);
const readCondition = (scenario: OperatorScenario, type: string): Json | undefined =>
  readObjects(find(scenario), "status", "conditions").find((condition) => condition["type"] === type);
const edit = (object: ClusterObject, metadata: Json): ClusterObject => mergeJson(object, { metadata }) as ClusterObject;
const listChanges = ({ lines }: OperatorScenario): readonly string[] =>
  lines.filter((line) => /operator +(create|delete)/.test(line) && !line.includes("GuestPair"));

/** Each cluster numbers its own writes, so the `continues` of volumes.ts does not apply. */
const continues = (later: Write | undefined, earlier: Write): boolean =>
  later !== undefined && (later === earlier || continues(later.parent, earlier));

type Backup = { readonly objects: readonly ClusterObject[]; readonly volumes: readonly Volume[] };

/** Like Velero, which is denied the snapshots of stale claims. */
function backUp(scenario: OperatorScenario, name = "first"): Backup {
  const { cluster } = scenario;
  const stale = (readPath(find(scenario), "status", "staleClaims") ?? []) as readonly string[];
  const objects = [CLAIM, "DataVolume", "ProtectedVM", "VirtualMachine"]
    .flatMap((kind) => cluster.listKind(kind))
    .filter(({ kind, metadata }) => kind !== CLAIM || !stale.includes(metadata.name))
    .map((object) => asRestoredFrom(name, object, "snapshot"));
  return {
    objects,
    volumes: cluster.volumes.list().map((volume) => ({ ...volume, record: structuredClone(volume.record) })),
  };
}

/** As without the policy that denies their snapshots. */
function backUpWithStaleClaims(scenario: OperatorScenario): Backup {
  scenario.cluster.setStatus("ProtectedVM", find(scenario).metadata, { staleClaims: null });
  return backUp(scenario);
}

/** As a backup of the whole cluster. */
const withPair = (backup: Backup, original: OperatorScenario): Backup => ({
  ...backup,
  objects: [asRestoredFrom("first", find(original, "GuestPair"), "snapshot"), ...backup.objects],
});

/** Skips the objects that exist, as Velero does. */
function restore({ cluster }: OperatorScenario, { objects, volumes }: Backup): void {
  for (const object of objects.filter(({ kind, metadata }) => cluster.get(kind, metadata) === undefined)) {
    const uid = uuidOf(`${cluster.seconds} ${JSON.stringify(object.metadata)}`);
    const isLabeled = object.metadata.labels?.[RESTORE_LABEL] !== undefined;
    const labels = isLabeled ? { [RESTORE_LABEL]: `restore-${cluster.seconds}` } : {};
    const claim = cluster.put(edit(object, { uid, labels }));
    const saved = volumes.find((volume) => object.kind === CLAIM && volume.claim === `shop/${object.metadata.name}`);
    if (saved !== undefined) {
      Object.assign(cluster.volumes.fill(claim, saved.disk), {
        content: saved.content,
        record: structuredClone(saved.record),
      });
    }
  }
}

const changeObjects = (backup: Backup, kind: string, change: Json): Backup => ({
  ...backup,
  objects: backup.objects.map((object) =>
    object.kind === kind ? (mergeJson(object, change) as ClusterObject) : object,
  ),
});

const findInstance = ({ cluster }: OperatorScenario, node: string): ClusterObject | undefined =>
  cluster.listKind("VirtualMachineInstance").find(({ status }) => status?.["nodeName"] === node);

async function expectStalled(scenario: OperatorScenario, reason: string, message: string): Promise<void> {
  await run(scenario, "wait 3");
  expect(readCondition(scenario, "Stalled")).toMatchObject({ reason, message: expect.stringContaining(message) });
}

/** Not even a confirmation boots the VM. */
async function expectRefused(scenario: OperatorScenario, message: string): Promise<void> {
  const changes = listChanges(scenario);
  await run(scenario, "wait 1; force web node-b certain; wait 10");
  await expectStalled(scenario, "RestoreIncomplete", message);
  expect(listChanges(scenario)).toEqual(changes);
}

describe.each(Object.entries(VMS))("a restored VM (%s)", (_, create) => {
  test.each([
    ["in sync", "", "node-a", false],
    ["after a failover", FAIL_OVER, "node-b", false],
    ["with a stale first replica", RUN_ALONE_ON_B, "node-b", true],
    ["with a stale second replica", "power node-b off; wait 3", "node-a", false],
  ])("has its data on both replicas: %s", async (_name, fault, node, operatorDies) => {
    const [original, scenario] = [await start(`${create}; wait 12; ${fault}`), await start("", operatorDies)];
    restore(scenario, backUp(original));
    await expectStalled(scenario, "RestoreUnconfirmed", `--force-owner ${node}`);
    expect([listChanges(scenario), scenario.cluster.listKind("VirtualMachineInstance")]).toEqual([[], []]);

    await run(scenario, `force web ${node} certain; wait 24`);
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
    expect(readPath(find(scenario), "status", "retiredVolumes")).toBeUndefined();
    // The spec has the volumes, MAC addresses and firmware UUID.
    expect(findInstance(scenario, node)?.spec).toEqual(findInstance(original, node)?.spec);
    const written = original.cluster.volumes.listOf(findInstance(original, node));
    for (const each of ["node-a", "node-b"]) {
      const volumes = scenario.cluster.volumes.listOf(findInstance(scenario, each));
      const hasData = written.map(({ content }, at) =>
        continues(volumes[at]?.content.write, present(content.write, "a write")),
      );
      expect(hasData).toEqual(written.map(() => true));
    }
  });
});

describe("a restore", () => {
  const backUpAfter = async (commands: string): Promise<Backup> => backUp(await start(commands));
  const failedOver = (kind: keyof typeof VMS): string => `${VMS[kind]}; wait 12; ${FAIL_OVER}`;

  test("selects each replica's node for the claims that wait for a pod", async () => {
    const [backup, scenario] = [await backUpAfter(failedOver("imported")), await start()];
    restore(scenario, changeObjects(backup, CLAIM, { metadata: { annotations: { [LOCAL_ANNOTATION]: "node-c" } } }));
    await expectStalled(scenario, "RestoreUnconfirmed", "node-b");
    const nodes = scenario.cluster
      .listKind(CLAIM)
      .map(({ metadata }) => metadata.annotations?.["volume.kubernetes.io/selected-node"]);
    expect(nodes).toEqual(["node-a", "node-b"]);
  });

  test("does not boot from claims that were saved without their data", async () => {
    const [backup, scenario] = [await backUpAfter(failedOver("template")), await start()];
    const change = { metadata: { annotations: { [LOCAL_ANNOTATION]: "node-b" } }, spec: { dataSource: null } };
    restore(scenario, { ...changeObjects(backup, CLAIM, change), volumes: [] });
    await expectRefused(scenario, "was restored without data");
  });

  test("does not boot the replica whose claim the backup lacks", async () => {
    const [backup, scenario] = [await backUpAfter(`${VMS.adopted}; wait 12; power node-b off; wait 3`), await start()];
    restore(scenario, backup);
    await expectRefused(scenario, "of the replica on node-b is missing");
  });

  test("does not overwrite the original's own claim, which has newer data than the backup", async () => {
    const scenario = await start(failedOver("imported"));
    const backup = backUp(scenario);
    await run(scenario, "delete web; wait 30");
    expect(scenario.names()).toEqual([`${CLAIM} shop/web-disk`]);
    restore(scenario, backup);
    await expectRefused(scenario, `${CLAIM} web-disk was not restored with`);
  });

  test("does not touch the original VirtualMachine, which runs without protection", async () => {
    const scenario = await start(failedOver("adopted"));
    const backup = backUp(scenario);
    await run(scenario, "delete web; wait 30");
    const original = structuredClone([find(scenario, "VirtualMachine"), find(scenario, "VirtualMachineInstance")]);
    restore(scenario, backup);
    await expectRefused(scenario, "VirtualMachine web was not restored with");
    await run(scenario, "delete web; wait 10");
    expect([find(scenario, "VirtualMachine"), find(scenario, "VirtualMachineInstance")]).toEqual(original);
  });

  test("does not take a claim that was written since an earlier restore for its backup", async () => {
    const [backup, scenario] = [await backUpAfter(failedOver("imported")), await start()];
    restore(scenario, backup);
    await run(scenario, "wait 3; force web node-b certain; wait 24; delete web; wait 30");
    restore(scenario, backup);
    await expectRefused(scenario, `${CLAIM} web-disk was not restored with`);
  });

  test("does not mix the claims of two backups", async () => {
    const [original, scenario] = [await start(`${VMS.template}; wait 12`), await start()];
    const first = backUp(original);
    await run(original, FAIL_OVER);
    restore(scenario, first);
    await run(scenario, "wait 3; delete web; wait 3");
    restore(scenario, backUp(original, "second"));
    await expectRefused(scenario, "was not restored with");
  });

  test("that is cancelled leaves the volumes, and no GuestPair for the next one", async () => {
    const [backup, scenario] = [await backUpAfter(failedOver("template")), await start()];
    restore(scenario, backup);
    await run(scenario, "wait 3; delete web; wait 3");
    expect(scenario.names().map((name) => name.split(" ")[0])).toEqual(["DataVolume", "DataVolume", CLAIM, CLAIM]);
  });

  test("into another namespace gets neither a GuestPair nor a replica while the original runs", async () => {
    const scenario = await start(failedOver("template"));
    restore(scenario, {
      objects: backUp(scenario).objects.map((each) => edit(each, { namespace: "test" })),
      volumes: [],
    });
    const observed = scenario.cluster.observe("test/web", { previous: undefined, refusal: undefined }, 0);
    const { actions, status } = planProtectedVm(present(observed, "the copy"));
    expect(actions).toEqual([{ tag: "annotateVm", annotations: { "twinrun.dev/replicas": null } }]);
    expect(status.conditions?.find(({ type }) => type === "Stalled")).toMatchObject({ reason: "RestoreIncomplete" });
  });

  test("without the label that only an administrator may set gets no GuestPair", async () => {
    const [backup, scenario] = [await backUpAfter(failedOver("template")), await start()];
    restore(scenario, changeObjects(backup, "ProtectedVM", { metadata: { labels: { [RESTORE_LABEL]: null } } }));
    await expectStalled(scenario, "RestoreIncomplete", "twinrun.dev/restored=true");
    expect(scenario.cluster.listPairs()).toEqual([]);
  });

  test("waits for a node that the cluster lacks", async () => {
    const [backup, scenario] = [
      await backUpAfter("node node-c; apply web nodes=node-a,node-c; wait 12"),
      await start(),
    ];
    restore(scenario, backup);
    await expectStalled(scenario, "RestoreIncomplete", "add the missing node");
  });

  test("retains the retired volumes of the backup", async () => {
    const original = await start(
      `${VMS.template}; wait 12; ${RUN_ALONE_ON_B}; power node-b off; power node-a on; wait 3`,
    );
    await run(original, "force web node-a certain; wait 14; power node-b on; wait 30");
    const retired = readObjects(find(original), "status", "retiredVolumes").map(({ claim }) => ({ claim }));
    expect(retired).toHaveLength(1);
    const scenario = await start();
    restore(scenario, backUp(original));
    await run(scenario, "wait 3; force web node-a certain; wait 24; skip 200000; wait 10");
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
    expect(readObjects(find(scenario), "status", "retiredVolumes")).toMatchObject(retired);
  });

  test("gives the user's omitted claim back to the user", async () => {
    const [backup, scenario] = [await backUpAfter(`${VMS.imported}; wait 12; ${RUN_ALONE_ON_B}`), await start()];
    restore(scenario, backup);
    await run(scenario, "wait 3; force web node-b certain; wait 24; delete web; wait 30");
    expect(scenario.names()).toEqual([`${CLAIM} shop/web-disk`]);
    const newest = backup.volumes.find(({ claim }) => claim !== "shop/web-disk")?.content.write;
    expect(continues(scenario.cluster.volumes.list()[0]?.content.write, present(newest, "a write"))).toBe(true);
  });
});

const readRetired = (scenario: OperatorScenario): readonly Json[] =>
  readObjects(find(scenario), "status", "retiredVolumes");

function expectProtectedWith(scenario: OperatorScenario, node: string, write: Write | undefined): void {
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  expect(readPath(find(scenario), "status", "primary", "node")).toBe(node);
  const [volume] = scenario.cluster.volumes.listOf(findInstance(scenario, node));
  expect(continues(volume?.content.write, present(write, "a write"))).toBe(true);
}

const readWrite = (scenario: OperatorScenario, node: string): Write | undefined =>
  scenario.cluster.volumes.listOf(findInstance(scenario, node))[0]?.content.write;

const isStored = ({ cluster }: OperatorScenario, write: Write | undefined): boolean =>
  cluster.volumes.list().some(({ content }) => continues(content.write, present(write, "a write")));

describe("a backup whose ProtectedVM has missed a failover to node-b, because no operator ran,", () => {
  type Restored = { readonly scenario: OperatorScenario; readonly newest: Write | undefined };

  /** Restores it, and confirms node-a as the operator advises. The original nodes have records from after the backup. */
  async function restoreStale(nodes: "new" | "original", create = VMS.template): Promise<Restored> {
    const original = await start(`${create}; wait 12; operator off; kill node-a; wait 5`);
    const [backup, newest] = [backUp(original), readWrite(original, "node-b")];
    await run(original, "operator on; wait 15; delete web; wait 30");
    const scenario = nodes === "new" ? await start() : original;
    restore(scenario, backup);
    await expectStalled(scenario, "RestoreUnconfirmed", "--force-owner node-a");
    await run(scenario, "force web node-a certain; wait 24");
    return { scenario, newest };
  }

  test.each([
    ["new", "template"],
    ["original", "template"],
    ["new", "adopted"],
    ["new", "imported"],
  ] as const)("does not boot the stale replica on the %s nodes (%s)", async (nodes, kind) => {
    const { scenario, newest } = await restoreStale(nodes, VMS[kind]);
    await expectStalled(scenario, "GenerationConflict", "--force-owner node-b");
    expect(scenario.cluster.volumes.listRunning()).toEqual([]);
    await run(scenario, "force web node-b certain; wait 30");
    expectProtectedWith(scenario, "node-b", newest);
  });

  test("does not boot the stale replica if the GuestPair is restored too", async () => {
    const [original, scenario] = [
      await start(`${VMS.template}; wait 12; operator off; kill node-a; wait 5`),
      await start(),
    ];
    restore(scenario, withPair(backUp(original), original));
    await run(scenario, "wait 3; force web node-a certain; wait 24; skip 300; wait 10");
    await expectStalled(scenario, "GenerationConflict", "--force-owner node-b");
    expect(scenario.cluster.volumes.listRunning()).toEqual([]);
    await run(scenario, "force web node-b certain; wait 30");
    expectProtectedWith(scenario, "node-b", readWrite(original, "node-b"));
  });

  test("boots it after a second confirmation, and retains the newer one", async () => {
    const { scenario } = await restoreStale("original");
    await run(scenario, "force web node-a certain; wait 30");
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
    expect(readRetired(scenario)).toMatchObject([{ node: "node-b", reason: "Diverged" }]);
  });

  test("does not lose the newer replica if the protection is ended instead", async () => {
    const { scenario, newest } = await restoreStale("new", VMS.adopted);
    await run(scenario, "delete web; wait 60");
    expect(isStored(scenario, newest)).toBe(true);
    expect(scenario.cluster.volumes.listRunning()).toEqual([]);
  });

  test.each([
    ["new", BLOCK_VM],
    ["original", BLOCK_VM],
    ["new", ADOPTED_BLOCK_VM],
  ] as const)("retains the newer Block volume on the %s nodes, and can boot from it (%s)", async (nodes, create) => {
    const { scenario, newest } = await restoreStale(nodes, create);
    expect(isStored(scenario, newest)).toBe(true);
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
    const [retired] = readRetired(scenario);
    expect([retired?.["node"], retired?.["reason"], retired?.["content"]]).toEqual(["node-b", "Diverged", undefined]);
    await run(scenario, `force web node-b certain ${readText(retired, "claim") ?? ""}; wait 40`);
    expectProtectedWith(scenario, "node-b", newest);
  });
});

/** As from a tool that saves only each volume's disk image. */
const withoutRecords = (backup: Backup): Backup => ({
  ...backup,
  volumes: backup.volumes.map((volume) => ({ ...volume, record: undefined })),
});

describe("a restored image without its record, which may be the newer one,", () => {
  const UNSEEN_FAILOVER = "operator off; kill node-a; wait 5";
  const CONFIRM = "force web node-a certain; wait 24";

  test.each([
    ["the backup's owner is confirmed twice", UNSEEN_FAILOVER, false, `${CONFIRM}; ${CONFIRM}`],
    ["the other replica is confirmed", RUN_ALONE_ON_B, false, CONFIRM],
    ["the GuestPair is restored too", UNSEEN_FAILOVER, true, `${CONFIRM}; skip 100`],
    ["its node is down", UNSEEN_FAILOVER, false, `power node-b off; ${CONFIRM}; ${CONFIRM}; power node-b on`],
    [
      "its node is down and the GuestPair is restored",
      UNSEEN_FAILOVER,
      true,
      `power node-b off; wait 45; ${CONFIRM}; power node-b on`,
    ],
    [
      "the operator stops as the VM boots",
      UNSEEN_FAILOVER,
      false,
      `${CONFIRM}; force web node-a certain; wait 3; operator off; wait 15; operator on`,
    ],
    [
      "its agent takes the QEMU of the check only after the boot",
      UNSEEN_FAILOVER,
      false,
      "force web node-a certain; wait 4; crash-agent node-b; wait 5; force web node-a certain; wait 3; " +
        "operator off; agent node-b on; wait 15; operator on",
    ],
    [
      "its agent's watch is stale at the second confirmation",
      UNSEEN_FAILOVER,
      false,
      `grace 10; ${CONFIRM}; stall-watch node-b; ${CONFIRM}; resume-watch node-b; wait 30`,
    ],
    [
      "its agent's watch is stale at the end of the check",
      UNSEEN_FAILOVER,
      true,
      `grace 10; ${CONFIRM}; stall-watch node-b; skip 100; wait 24; resume-watch node-b; wait 30`,
    ],
  ])("is retained and can boot if %s", async (_, fault, hasPair, commands) => {
    const [original, scenario] = [await start(`${VMS.template}; wait 12; ${fault}`), await start()];
    const [backup, newest] = [withoutRecords(backUpWithStaleClaims(original)), readWrite(original, "node-b")];
    restore(scenario, hasPair ? withPair(backup, original) : backup);
    await run(scenario, `wait 3; ${commands}; wait 24`);
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
    expect(isStored(scenario, newest)).toBe(true);
    const [retired] = readRetired(scenario);
    expect(retired).toMatchObject({ node: "node-b", reason: "Diverged" });
    await run(scenario, `force web node-b certain ${readText(retired, "claim") ?? ""}; wait 40`);
    expectProtectedWith(scenario, "node-b", newest);
  });
});

test.each([
  ["a Block volume", "new", BLOCK_VM],
  ["a file system volume", "original", VMS.template],
])("the last owner's copy on %s can still boot after the other is confirmed (%s nodes)", async (_, nodes, create) => {
  const original = await start(`${create}; wait 12`);
  const [backup, newest] = [backUp(original), readWrite(original, "node-a")];
  await run(original, "wait 3; delete web; wait 30");
  const scenario = nodes === "new" ? await start() : original;
  restore(scenario, backup);
  await run(scenario, "wait 3; force web node-b certain; wait 24");
  const [retired] = readRetired(scenario);
  expect(retired).toMatchObject({ node: "node-a", reason: "Diverged" });
  await run(scenario, `force web node-a certain ${readText(retired, "claim") ?? ""}; wait 40`);
  expectProtectedWith(scenario, "node-a", newest);
});

test("a Block volume that is still being restored is retained too", async () => {
  const [backup, scenario] = [backUp(await start(`${BLOCK_VM}; wait 12`)), await start()];
  restore(scenario, backup);
  const claim = find(scenario, CLAIM);
  scenario.cluster.setStatus(CLAIM, claim.metadata, { phase: "Pending" });
  await run(scenario, "wait 3; force web node-a certain; wait 24");
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  expect(readRetired(scenario)).toMatchObject([{ claim: claim.metadata.name, reason: "Diverged" }]);
});

describe("the newer replica's claim, if it is restored only after the confirmation,", () => {
  const unchanged = (backup: Backup): Backup => backup;
  /** As on servers that were reinstalled from an image of that time. */
  const OLDER_RECORDS = `${BLOCK_VM}; wait 12; delete web; wait 30`;

  test.each([
    ["a Block volume", BLOCK_VM, unchanged, ""],
    ["a Block volume whose node has an older record", BLOCK_VM, unchanged, OLDER_RECORDS],
    ["an image without its record", VMS.template, withoutRecords, ""],
    ["an image with its record", VMS.template, unchanged, ""],
  ])("is retained: %s", async (_, create, change, before) => {
    const original = await start(`${create}; wait 12; operator off; kill node-a; wait 5`);
    const [backup, newest] = [change(backUp(original)), readWrite(original, "node-b")];
    const late = original.cluster.volumes.listOf(findInstance(original, "node-b"))[0]?.claim;
    const objects = backup.objects.filter(({ kind, metadata }) => kind !== CLAIM || `shop/${metadata.name}` !== late);
    const scenario = await start(before);
    restore(scenario, { ...backup, objects });
    await run(scenario, "wait 3; force web node-a certain; wait 3");
    restore(scenario, backup);
    await run(scenario, "wait 24");
    expect(isStored(scenario, newest)).toBe(true);
  });

  /** Returns the newest write, and restores all but the claim that has it. */
  async function restoreEarlyPart(scenario: OperatorScenario, create: string, change = unchanged) {
    const original = await start(`${create}; wait 12; operator off; kill node-a; wait 5`);
    const [backup, newest] = [change(backUp(original)), readWrite(original, "node-b")];
    const late = original.cluster.volumes.listOf(findInstance(original, "node-b"))[0]?.claim;
    const objects = backup.objects.filter(({ kind, metadata }) => kind !== CLAIM || `shop/${metadata.name}` !== late);
    restore(scenario, { ...backup, objects });
    return { backup, newest };
  }

  test("is retained if CDI clones it from a snapshot", async () => {
    const scenario = await start();
    const { backup, newest } = await restoreEarlyPart(scenario, BLOCK_VM);
    await run(scenario, "wait 3; force web node-a certain; wait 3");
    const dataSource = { apiGroup: "cdi.kubevirt.io", kind: "VolumeCloneSource" };
    restore(scenario, changeObjects(backup, CLAIM, { spec: { dataSource } }));
    expect(isStored(scenario, newest)).toBe(true);
    await run(scenario, "wait 24");
    expect(isStored(scenario, newest)).toBe(true);
  });

  const importer = {
    spec: { dataSource: { apiGroup: "cdi.kubevirt.io", kind: "VolumeImportSource", name: "importer" } },
  };
  const url = "https://backups.example.com/web.img";
  // Without a CSI driver, CDI gives a claim no data source.
  const withoutCsi = { metadata: { annotations: { [IMPORT_ENDPOINT_ANNOTATION]: url } }, spec: { dataSource: null } };

  /** Replaces the DataVolume that lacks its claim with one that imports the backup. The test provides that claim. */
  function startImport({ cluster }: OperatorScenario): void {
    const late = present(
      cluster.listKind("DataVolume").find(({ metadata }) => cluster.get(CLAIM, metadata) === undefined),
      "a DataVolume without a claim",
    );
    const spec = { source: { blank: null, http: { url } } };
    const metadata = { uid: null, annotations: { [POPULATED_ANNOTATION]: null } };
    cluster.erase("DataVolume", late.metadata);
    cluster.put(mergeJson(late, { metadata, spec }) as ClusterObject);
    cluster.setStatus("DataVolume", late.metadata, { phase: "Pending" });
  }

  test.each([
    ["a Block volume", BLOCK_VM, importer, 0],
    ["an image", VMS.template, importer, 0],
    ["an image on storage without a CSI driver", VMS.template, withoutCsi, 0],
    ["a Block volume, while the watch of DataVolumes lags", BLOCK_VM, importer, 10],
    ["a Block volume without a CSI driver, while the watch of DataVolumes lags", BLOCK_VM, withoutCsi, 10],
  ])("is retained if CDI imports it: %s", async (...row) => {
    const [, create, claim, lag] = row;
    const scenario = await start();
    const { backup, newest } = await restoreEarlyPart(scenario, create, withoutRecords);
    await run(scenario, `wait 3; lag DataVolume ${lag}; force web node-a certain; wait 3`);
    startImport(scenario);
    restore(scenario, changeObjects(backup, CLAIM, claim));
    expect(isStored(scenario, newest)).toBe(true);
    // The boot waits for the record of an image until the confirmation is repeated.
    await run(scenario, create === BLOCK_VM ? "wait 40" : "wait 24; force web node-a certain; wait 24");
    expect(isStored(scenario, newest)).toBe(true);
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  });

  test.each([
    ["a Block volume", BLOCK_VM],
    ["an image", VMS.template],
  ])("is retained if CDI creates it while no operator runs: %s", async (_, create) => {
    const scenario = await start();
    const { backup, newest } = await restoreEarlyPart(scenario, create, withoutRecords);
    startImport(scenario);
    await run(scenario, "wait 3; force web node-a certain; wait 20; operator off");
    restore(scenario, changeObjects(backup, CLAIM, importer));
    expect(isStored(scenario, newest)).toBe(true);
    await run(scenario, "wait 15; operator on; wait 30");
    expect(isStored(scenario, newest)).toBe(true);
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  });

  const dataMover = {
    spec: { dataSource: null, selector: { matchLabels: { "velero.io/dynamic-pv-restore": "web" } } },
  };

  test.each([
    ["a snapshot", BLOCK_VM, {}],
    ["an import into a Block volume", BLOCK_VM, importer],
    ["an import into an image", VMS.template, importer],
    ["Velero's data mover", BLOCK_VM, dataMover],
  ])("is retained if the backup was taken before its first sync was recorded: %s", async (_, create, claim) => {
    const scenario = await start();
    const forgetClaims = (backup: Backup): Backup => {
      const { metadata } = present(
        backup.objects.find(({ kind }) => kind === "ProtectedVM"),
        "a ProtectedVM",
      );
      const summary = parseJsonObject(metadata.annotations?.[SUMMARY_ANNOTATION]);
      const text = JSON.stringify(mergeJson(summary, { notes: { claims: { "node-b": null } } }));
      return changeObjects(backup, "ProtectedVM", { metadata: { annotations: { [SUMMARY_ANNOTATION]: text } } });
    };
    const { backup, newest } = await restoreEarlyPart(scenario, create, (all) => withoutRecords(forgetClaims(all)));
    await run(scenario, "wait 3; force web node-a certain; wait 3");
    restore(scenario, changeObjects(backup, CLAIM, claim));
    expect(isStored(scenario, newest)).toBe(true);
    await run(scenario, "wait 24");
    expect(isStored(scenario, newest)).toBe(true);
  });

  test.each([
    ["a Block volume", BLOCK_VM, unchanged],
    ["an image without its record", VMS.template, withoutRecords],
  ])("is retained if it arrives as the VM boots: %s", async (_, create, change) => {
    const scenario = await start();
    const { backup, newest } = await restoreEarlyPart(scenario, create, change);
    await run(scenario, "wait 3; force web node-a certain; wait 4");
    restore(scenario, backup);
    expect(isStored(scenario, newest)).toBe(true);
    await run(scenario, "wait 24");
    expect(isStored(scenario, newest)).toBe(true);
  });

  test.each([
    ["a Block volume, as the VM boots", BLOCK_VM, 4],
    ["an image, as the VM boots", VMS.template, 4],
    ["a Block volume, beside the operator's blank DataVolume", BLOCK_VM, 3],
    ["an image, beside the operator's blank DataVolume", VMS.template, 3],
  ])("is retained if another tool imports it without its DataVolume: %s", async (_, create, seconds) => {
    const scenario = await start();
    const { cluster } = scenario;
    const { backup, newest } = await restoreEarlyPart(scenario, create, withoutRecords);
    const late = backup.objects.filter(
      ({ kind, metadata }) => kind === CLAIM && cluster.get(kind, metadata) === undefined,
    );
    const eraseDataVolume = (): void => cluster.erase("DataVolume", present(late[0], "a late claim").metadata);
    if (seconds === 3) {
      eraseDataVolume();
    }
    await run(scenario, `wait 3; force web node-a certain; wait ${seconds}`);
    if (seconds === 4) {
      eraseDataVolume();
    }
    const labels = Object.fromEntries(RESTORE_LABELS.map((label) => [label, null]));
    restore(scenario, changeObjects({ ...backup, objects: late }, CLAIM, { ...importer, metadata: { labels } }));
    expect(isStored(scenario, newest)).toBe(true);
    await run(scenario, create === BLOCK_VM ? "wait 40" : "wait 24; force web node-a certain; wait 24");
    expect(isStored(scenario, newest)).toBe(true);
  });

  test("is retained while it still waits for its data", async () => {
    const [backup, scenario] = [backUp(await start(`${BLOCK_VM}; wait 12`)), await start()];
    const late = present(
      backup.objects.findLast(({ kind }) => kind === CLAIM),
      "a claim",
    );
    restore(scenario, { ...backup, objects: backup.objects.filter((object) => object !== late) });
    await run(scenario, "wait 3; force web node-a certain; wait 3");
    restore(scenario, backup);
    scenario.cluster.setStatus(CLAIM, late.metadata, { phase: "Pending" });
    await run(scenario, "wait 24");
    expect(readRetired(scenario)).toMatchObject([{ claim: late.metadata.name, reason: "Diverged" }]);
  });
});

describe("a restore to the original nodes", () => {
  test.each([
    ["a file system volume", VMS.template, "wait 5", []],
    ["a file system volume, after a later failover", VMS.template, FAIL_OVER, []],
    // A node's record of a Block volume may be about another restore, or a time after the backup.
    ["a Block volume", BLOCK_VM, "wait 5", [{ node: "node-b", reason: "Diverged" }]],
    ["a Block volume, after a later failover", BLOCK_VM, FAIL_OVER, [{ node: "node-b", reason: "Diverged" }]],
  ])("is protected without help on %s", async (_, create, later, retired) => {
    const scenario = await start(`${create}; wait 12`);
    const [backup, newest] = [backUp(scenario), readWrite(scenario, "node-a")];
    await run(scenario, `${later}; delete web; wait 30`);
    restore(scenario, backup);
    await run(scenario, "wait 3; force web node-a certain; wait 30");
    expectProtectedWith(scenario, "node-a", newest);
    expect(readRetired(scenario)).toMatchObject(retired);
  });

  test.each(["template", "adopted", "imported"] as const)(
    "retires nothing if the stale claim is not in the backup (%s)",
    async (kind) => {
      const scenario = await start(
        `${VMS[kind]}; wait 12; spec web {"failover":{"reprotect":"Manual"}}; wait 1; ${FAIL_OVER}`,
      );
      const [backup, newest] = [backUp(scenario), readWrite(scenario, "node-b")];
      await run(scenario, "annotate web twinrun.dev/discard-disks true; delete web; wait 30");
      ["VirtualMachine", "DataVolume", CLAIM]
        .flatMap((each) => scenario.cluster.listKind(each))
        .forEach((object) => scenario.cluster.erase(object.kind, object.metadata));
      restore(scenario, changeObjects(backup, "ProtectedVM", { spec: { failover: { reprotect: "Automatic" } } }));
      await run(scenario, "wait 3; force web node-b certain; wait 30");
      expectProtectedWith(scenario, "node-b", newest);
      expect(readRetired(scenario)).toEqual([]);
    },
  );
});

test("a restored VM waits for the check of the other replica, until it is confirmed again", async () => {
  const [original, scenario] = [await start(`${VMS.template}; wait 12`), await start()];
  restore(scenario, backUp(original));
  await run(scenario, "wait 3; power node-b off; force web node-a certain; wait 24");
  expect(scenario.cluster.volumes.listRunning()).toEqual([]);
  expect(JSON.stringify(readPath(find(scenario), "status", "conditions"))).toContain("--force-owner node-a");
  await run(scenario, "force web node-a certain; wait 10");
  expect(scenario.cluster.volumes.listRunning()).toHaveLength(1);
});

describe("a VM that is restored with its GuestPair", () => {
  /** From a workstation whose clock is wrong. */
  function confirmWithSkew({ cluster }: OperatorScenario, skewMs: number): void {
    const at = new Date(cluster.nowMs + skewMs).toISOString();
    const request = encodeOverrideRequest({ who: "admin", node: "node-a", why: "restore", at, isCertain: true });
    const annotations = { [requestAnnotations.forceOwner]: request };
    cluster.patch("ProtectedVM", { namespace: "shop", name: "web" }, { metadata: { annotations } });
  }

  test("gets the user's omitted claim, although its node is down at the confirmation", async () => {
    const [original, scenario] = [await start(`${VMS.imported}; wait 12; ${RUN_ALONE_ON_B}`), await start()];
    restore(scenario, withPair(backUp(original), original));
    await run(scenario, "power node-a off; wait 15; force web node-b certain; wait 12; power node-a on; wait 24");
    expectProtectedWith(scenario, "node-b", readWrite(original, "node-b"));
  });

  test("does not boot the stale replica if the confirmation's time is in the past", async () => {
    const original = await start(`${VMS.template}; wait 12; operator off; kill node-a; wait 5`);
    const scenario = await start();
    restore(scenario, withPair(backUp(original), original));
    await run(scenario, "wait 3");
    confirmWithSkew(scenario, -180_000);
    await run(scenario, "wait 12");
    await expectStalled(scenario, "GenerationConflict", "--force-owner node-b");
  });

  test("waits only two minutes if the confirmation's time is in the future", async () => {
    const [original, scenario] = [await start(`${VMS.template}; wait 12`), await start()];
    restore(scenario, withPair(withoutRecords(backUp(original)), original));
    await run(scenario, "wait 3");
    confirmWithSkew(scenario, 3_600_000);
    await run(scenario, "wait 12");
    expect(scenario.cluster.volumes.listRunning()).toEqual([]);
    await run(scenario, "skip 110; wait 12");
    expect(scenario.cluster.volumes.listRunning()).toHaveLength(1);
  });

  test("waits only two minutes for the standby of a later term than its objects have", async () => {
    const [original, scenario] = [await start(`${VMS.template}; wait 12`), await start()];
    const { objects } = withPair(backUp(original), original);
    await run(original, `${FAIL_OVER}; kill node-b; wait 15`);
    restore(scenario, { ...backUp(original), objects });
    await run(scenario, "wait 3; force web node-a certain; wait 12; skip 110; wait 24");
    expectProtectedWith(scenario, "node-a", readWrite(original, "node-a"));
    expect(readRetired(scenario)).toMatchObject([{ node: "node-b", reason: "Diverged" }]);
  });
});

describe("a VirtualMachine that a user starts before its restore is confirmed", () => {
  test("does not boot before the other replica is checked", async () => {
    const original = await start(`${VMS.adopted}; wait 12; operator off; kill node-a; wait 5`);
    const scenario = await start();
    restore(scenario, backUp(original));
    await run(scenario, "wait 3; virtctl start web; wait 6; force web node-a certain; wait 24");
    expect(scenario.cluster.volumes.listRunning()).toEqual([]);
    await expectStalled(scenario, "GenerationConflict", "--force-owner node-b");
    await run(scenario, "force web node-b certain; wait 30");
    expectProtectedWith(scenario, "node-b", readWrite(original, "node-b"));
  });

  test("does not get its Block volume overwritten before the operator has retired it", async () => {
    const original = await start(`${ADOPTED_BLOCK_VM}; wait 12; ${FAIL_OVER}; operator off; kill node-b; wait 5`);
    const scenario = await start();
    restore(scenario, backUp(original));
    await run(scenario, "wait 3; virtctl start web; wait 6; force web node-b certain; wait 4");
    await run(scenario, "operator off; wait 15");
    expect(scenario.cluster.volumes.listRunning()).toHaveLength(1);
    await run(scenario, "operator on; wait 24");
    expect(isStored(scenario, readWrite(original, "node-a"))).toBe(true);
    expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
  });
});

test("an override that is part of the backup does not confirm its restore", async () => {
  const original = await start(`${VMS.template}; wait 12; operator off; force web node-a certain`);
  const scenario = await start();
  restore(scenario, backUp(original));
  await run(scenario, "wait 15");
  expect(scenario.cluster.volumes.listRunning()).toEqual([]);
  await expectStalled(scenario, "RestoreUnconfirmed", "--force-owner node-a");
});

test("a manifest that replaces a restored ProtectedVM does not lift the restore's checks", async () => {
  const original = await start(`${VMS.template}; wait 12; operator off; kill node-a; wait 5`);
  const scenario = await start();
  restore(scenario, backUp(original));
  await run(scenario, "wait 3; annotate web twinrun.dev/replicas; wait 1; force web node-a certain; wait 15");
  expect(scenario.cluster.volumes.listRunning()).toEqual([]);
  await expectStalled(scenario, "RestoreIncomplete", "twinrun.dev/replicas");
  await run(scenario, "delete web; wait 3");
  expect(scenario.cluster.listPairs()).toEqual([]);
});

test("a restored VM still has its CD drive", async () => {
  const [original, scenario] = [await start(), await start()];
  await run(original, `${VMS.template}; wait 12`);
  restore(scenario, backUp(original));
  await run(scenario, "wait 3; force web node-a certain; wait 24");
  expect(readPath(find(scenario), "status", "hardware", "cdDrive")).toEqual({});
});

test("a user's retired Block claim is still retired after a restore", async () => {
  const original = await start(`${ADOPTED_BLOCK_VM}; wait 12; power node-b off; wait 3; power node-a off`);
  const diverged = original.cluster.volumes.list().find(({ claim }) => claim === "shop/web-disk")?.content.write;
  await run(original, "power node-b on; wait 3; force web node-b certain; wait 14; power node-a on; wait 30");
  expect(readRetired(original)).toMatchObject([{ claim: "web-disk", reason: "Diverged" }]);
  const scenario = await start();
  restore(scenario, backUpWithStaleClaims(original));
  await run(scenario, "wait 3; force web node-b certain; wait 50");
  expect(isStored(scenario, diverged)).toBe(true);
  expect(readRetired(scenario)).toContainEqual(expect.objectContaining({ claim: "web-disk", reason: "Diverged" }));
});

test("a GuestPair that has outlived the backup does not prove the backup's owner stale", async () => {
  const scenario = await start(`${VMS.template}; wait 12; power node-b off; wait 5`);
  const { cluster } = scenario;
  const [backup, newest] = [backUpWithStaleClaims(scenario), readWrite(scenario, "node-a")];
  await run(scenario, `power node-b on; wait 20; ${FAIL_OVER}; operator off`);
  ["VirtualMachineInstance", "ProtectedVM", "DataVolume", CLAIM]
    .flatMap((kind) => cluster.listKind(kind))
    .forEach(({ kind, metadata }) => cluster.erase(kind, metadata));
  restore(scenario, backup);
  await run(scenario, "operator on; wait 5; force web node-b certain; wait 30");
  expect(isStored(scenario, newest)).toBe(true);
  expect(readRetired(scenario)).toMatchObject([{ node: "node-a", reason: "Diverged" }]);
});

test("a VM that was stopped in its backup starts after the restore", async () => {
  const [original, scenario] = [await start(`${VMS.template}; wait 12`), await start()];
  const newest = readWrite(original, "node-a");
  await run(original, 'spec web {"runState":"Stopped"}; wait 15');
  restore(scenario, backUp(original));
  await run(scenario, "wait 3; force web node-a certain; wait 15");
  expect(scenario.cluster.volumes.listRunning()).toEqual([]);
  await run(scenario, 'spec web {"runState":"Running"}; wait 30');
  expectProtectedWith(scenario, "node-a", newest);
});

test("the other replica is also checked with reprotect Manual", async () => {
  const [original, scenario] = [await start(`${VMS.template}; wait 12`), await start()];
  restore(scenario, changeObjects(backUp(original), "ProtectedVM", { spec: { failover: { reprotect: "Manual" } } }));
  await run(scenario, "wait 3; force web node-a certain; wait 24");
  expectProtectedWith(scenario, "node-a", readWrite(original, "node-a"));
});

test("a summary that a tenant has put on a VM without replicas does not reach a backup", async () => {
  const [original, scenario] = [await start(`${VMS.template}; wait 12`), await start()];
  restore(
    scenario,
    changeObjects(backUp(original), "ProtectedVM", { metadata: { labels: { [RESTORE_LABEL]: null } } }),
  );
  await run(scenario, "wait 3");
  const later = await start();
  restore(later, backUp(scenario));
  await expectStalled(later, "RestoreIncomplete", "earlier VM");
  expect(later.cluster.listPairs()).toEqual([]);
});

test("the VMIs of an earlier release lose their owner, and keep running", async () => {
  const scenario = await start();
  await run(scenario, `${VMS.template}; wait 12`);
  const listInstances = (): readonly ClusterObject[] => scenario.cluster.listKind("VirtualMachineInstance");
  const [before, changes] = [listInstances().map(({ metadata }) => metadata.uid), listChanges(scenario)];
  const skip = "cdi.kubevirt.io/velero.isOwned";
  for (const object of [...listInstances(), find(scenario)]) {
    const annotations = { [skip]: null, "twinrun.dev/replicas": null };
    scenario.cluster.patch(object.kind, nameOf(object), { metadata: { annotations } });
  }
  const ownerReferences = [{ apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", name: "web", uid: "uid" }];
  listInstances().forEach((vmi) => scenario.cluster.patch(vmi.kind, nameOf(vmi), { metadata: { ownerReferences } }));
  await run(scenario, "wait 30");
  expect(listInstances().map(({ metadata }) => metadata)).toMatchObject(
    before.map((uid) => ({ uid, annotations: { [skip]: "true" } })),
  );
  expect(listInstances().flatMap(({ metadata }) => metadata.ownerReferences ?? [])).toEqual([]);
  expect(listChanges(scenario)).toEqual(changes);
});

test("a restored VM gets one stand-in, although a webhook gives each new claim a selector", async () => {
  const [backup, scenario] = [backUp(await start(`${BLOCK_VM}; wait 12`)), await start()];
  restore(scenario, backup);
  const { cluster } = scenario;
  const put = cluster.put.bind(cluster);
  const spec = { selector: { matchLabels: { tier: "vm" } } };
  cluster.put = (object) => put(object.kind === CLAIM ? (mergeJson(object, { spec }) as ClusterObject) : object);
  await run(scenario, "wait 3; force web node-a certain; wait 90");
  const counts = { retired: readRetired(scenario).length, claims: cluster.listKind(CLAIM).length };
  expect({ ...counts, reason: readText(readCondition(scenario, "Ready"), "reason") }).toEqual({
    retired: 1,
    claims: 3,
    reason: "Protected",
  });
});

test("a restored VM gets one stand-in, although the watch of DataVolumes lags", async () => {
  const [backup, scenario] = [backUp(await start(`${BLOCK_VM}; wait 12`)), await start()];
  restore(scenario, backup);
  await run(scenario, "wait 3; lag DataVolume 2; force web node-a certain; wait 60");
  expect(readRetired(scenario)).toHaveLength(1);
  expect(readCondition(scenario, "Ready")).toMatchObject({ reason: "Protected" });
});

test.each([
  ["an image", VMS.template],
  ["a Block volume", BLOCK_VM],
])("a stale first replica that the backup lacks is resynced, although its template imports %s", async (_, create) => {
  const [original, scenario] = [await start(create), await start()];
  const source = { blank: null, http: { url: "https://images.example.com/golden.img" } };
  const templates = readObjects(find(original), "spec", "virtualMachineTemplate", "spec", "dataVolumeTemplates");
  const dataVolumeTemplates = templates.map((template) => mergeJson(template, { spec: { source } }));
  const spec = { virtualMachineTemplate: { spec: { dataVolumeTemplates } } };
  original.cluster.patch("ProtectedVM", nameOf(find(original)), { spec });
  await run(original, `wait 12; ${RUN_ALONE_ON_B}`);
  const backup = backUp(original);
  const claims = backup.objects.filter(({ kind }) => kind === CLAIM).map(({ metadata }) => metadata.name);
  const objects = backup.objects.filter(
    ({ kind, metadata }) => kind !== "DataVolume" || claims.includes(metadata.name),
  );
  restore(scenario, { ...backup, objects });
  await run(scenario, "wait 3; force web node-b certain; wait 40");
  expectProtectedWith(scenario, "node-b", readWrite(original, "node-b"));
  expect(readRetired(scenario)).toEqual([]);
});
