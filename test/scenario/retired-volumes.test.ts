/** The rule for destruction: which volumes are deleted, which are retired, and how a user releases them. */
import { describe, expect, test } from "@jest/globals";
import type { HardwareSpec } from "../../src/api/hardware-spec.ts";
import type { ProtectedVmStatus } from "../../src/api/protected-vm.ts";
import { encodeReleaseBasis, RELEASE_VOLUMES_ANNOTATION, type RetiredVolume } from "../../src/api/retired-volumes.ts";
import { GUEST_LABEL } from "../../src/api/vmi-contract.ts";
import { NOTES_ANNOTATION, parseNotes } from "../../src/cluster/core/objects/guest-notes.ts";
import { present } from "../../src/lib/assert.ts";
import { nameOf } from "./cluster.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";
import { continues, type Write } from "./volumes.ts";

const WEB = { namespace: "shop", name: "web" };
const TEMPLATE = "apply web select=zone=red";
const ADOPTED = `vm web stopped lan; ${protectVm}`;
const CLAIM = `${TEMPLATE} claim`;
const LOGS = [{ name: "logs", size: "9Gi" }];

class Scenario extends PresetScenario {
  static async start(source: string, operatorDies = false): Promise<Scenario> {
    const scenario = new Scenario(operatorDies);
    await scenario.play(`node node-a zone=red; node node-b zone=red; ${source}; wait 12; node node-c zone=red`);
    return scenario;
  }

  get status(): ProtectedVmStatus {
    return this.cluster.get("ProtectedVM", WEB)?.status ?? {};
  }

  get retired(): readonly RetiredVolume[] {
    return this.status.retiredVolumes ?? [];
  }

  get claimUids(): readonly unknown[] {
    return this.cluster.listKind("PersistentVolumeClaim").map(({ metadata }) => metadata.uid);
  }

  async until(isMet: () => boolean): Promise<void> {
    for (let seconds = 0; !isMet(); seconds += 1) {
      if (seconds > 200) {
        throw new Error(`timed out:\n${this.lines.slice(-30).join("\n")}`);
      }
      await this.play("wait 1");
    }
  }

  protectedOn(...nodes: readonly string[]): Promise<void> {
    const listNodes = (): string => [this.status.primary?.node, this.status.standby?.node].join();
    return this.until(() => this.readCondition("Ready")?.["status"] === "True" && listNodes() === nodes.join());
  }

  async resize(disks: HardwareSpec["disks"]): Promise<void> {
    this.edit("ProtectedVM", { hardware: { disks, restartAt: this.cluster.iso() } });
    await this.play("wait 16");
  }

  /** Returns the request, as it is written. */
  async release(uids: readonly string[], id = "first"): Promise<string> {
    const basis = encodeReleaseBasis(this.cluster.get("ProtectedVM", WEB)?.metadata.uid, this.status.volumeRelease);
    const text = JSON.stringify({ id, uids, basis });
    await this.play(`annotate web ${RELEASE_VOLUMES_ANNOTATION} ${text}; wait 5`);
    return text;
  }

  /** The last write that a claim really holds. */
  lastWriteOf(uid: string | undefined): Write | undefined {
    return this.cluster.volumes.list().find((volume) => volume.uid === uid)?.content.write;
  }
}

const uidsOf = (volumes: readonly RetiredVolume[]): string[] => volumes.map(({ uid }) => uid);

/** node-b takes over and fails too. Then etcd is restored, and node-a boots its stale disks. */
const RESTORE_ETCD =
  "backup-etcd; power node-a off; wait 10; power node-b off; wait 5; operator off; restore-etcd; power node-a on; operator on; wait 10";

async function detachLogs(source = TEMPLATE, operatorDies = false): Promise<Scenario> {
  const scenario = await Scenario.start(source, operatorDies);
  await scenario.resize(LOGS);
  await scenario.resize([]);
  return scenario;
}

describe("a previous standby", () => {
  test.each([
    ["a maintenance of its node", "maintain node-b", "node-b", "node-a"],
    ["a maintenance of the primary's node", "maintain node-a", "node-a", "node-b"],
    ["its failure", "power node-b off", "node-b", "node-a"],
    [
      "a maintenance with lagging caches",
      "lag PersistentVolumeClaim 3; lag DataVolume 2; maintain node-b",
      "node-b",
      "node-a",
    ],
    ["a failover", "power node-a off", "node-a", "node-b"],
  ])("is listed after %s, until its successor is in sync", async (_, commands, node, primary) => {
    const scenario = await Scenario.start(TEMPLATE, true);
    await scenario.play(commands);
    await scenario.until(() => scenario.retired.length > 0);
    const { retired } = scenario;
    expect(retired).toMatchObject([{ disk: "system", node, reason: "Replaced" }]);
    await scenario.protectedOn(primary, "node-c");
    await scenario.play("wait 5");
    expect(scenario.retired).toEqual([]);
    expect(scenario.claimUids).not.toContain(retired[0]?.uid);
  });

  test("is deleted although the VM was restarted during the copy", async () => {
    const scenario = await Scenario.start(TEMPLATE);
    await scenario.play("maintain node-b");
    await scenario.until(() => scenario.retired.length > 0);
    await scenario.play("annotate web twinrun.dev/restart true; wait 30");
    expect([scenario.retired, scenario.claimUids.length]).toEqual([[], 2]);
  });

  test("stays if the primary's server was reverted, although the generations agree", async () => {
    const scenario = await Scenario.start(TEMPLATE);
    const primary = scenario.agents.replicaOf(scenario.cluster.listPairs()[0]?.spec.guest ?? "", "node-a");
    await scenario.play("maintain node-b");
    await scenario.until(() => scenario.retired.length > 0);
    primary.sharedSerial -= 10;
    await scenario.play("mute node-b; kill node-a; wait 30");
    await scenario.protectedOn("node-a", "node-c");
    primary.sharedSerial += 20;
    await scenario.play("unmute node-b; wait 5");
    expect(scenario.retired).toMatchObject([{ node: "node-b", reason: "Diverged" }]);
  });

  test("stays if the primary has to boot after a fault during the copy, until its node has reported", async () => {
    const scenario = await Scenario.start(TEMPLATE);
    await scenario.play("maintain node-b");
    await scenario.until(() => scenario.retired.length > 0);
    await scenario.play("mute node-b; kill node-a; wait 30");
    await scenario.protectedOn("node-a", "node-c");
    expect(scenario.retired).toMatchObject([{ node: "node-b", reason: "Diverged" }]);
    await scenario.play("unmute node-b; wait 5");
    expect([scenario.retired, scenario.claimUids.length]).toEqual([[], 2]);
  });
});

describe("a replica that the primary may not continue", () => {
  test("stays after a restore of etcd, is not used again, and is deleted by a release", async () => {
    const scenario = await Scenario.start(ADOPTED, true);
    await scenario.play(RESTORE_ETCD);
    await scenario.protectedOn("node-a", "node-c");
    await scenario.play("wait 3");
    const { retired } = scenario;
    expect(retired).toMatchObject([{ disk: "system", node: "node-b", reason: "Diverged" }]);

    await scenario.play("power node-b on; wait 3; maintain node-c");
    await scenario.protectedOn("node-a", "node-b");
    await scenario.play("wait 3");
    expect(scenario.retired).toEqual(retired);
    expect(JSON.stringify(scenario.cluster.listKind("VirtualMachineInstance"))).not.toContain(retired[0]?.claim);

    await scenario.release(uidsOf(retired));
    expect([scenario.status.volumeRelease?.phase, scenario.retired]).toEqual(["Succeeded", []]);
    expect(scenario.claimUids).toHaveLength(2);

    await scenario.play("resume node-c; maintain node-b; wait 15; resume node-b; maintain node-c");
    await scenario.protectedOn("node-a", "node-b");
  });

  test("stays beside the previous standby if the primary fails before the new copy has begun", async () => {
    const scenario = await Scenario.start(TEMPLATE);
    const { claimUids } = scenario;
    await scenario.play("maintain node-b");
    await scenario.until(() => scenario.retired.length > 0);
    await scenario.play("power node-a off; wait 90; resume node-b; force web node-c certain; wait 30");
    expect(scenario.claimUids).toEqual(expect.arrayContaining([...claimUids]));
    expect(scenario.retired).toContainEqual(
      expect.objectContaining({ node: "node-b", content: expect.objectContaining({ state: "Consistent" }) }),
    );
  });

  test("stays if an override has selected the other one", async () => {
    const scenario = await Scenario.start(TEMPLATE);
    await scenario.play("power node-b off; wait 10; power node-a off; power node-b on; wait 90");
    await scenario.play("force web node-b certain; wait 30");
    expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
    expect(scenario.retired).toMatchObject([{ node: "node-a", reason: "Diverged" }]);
  });

  test("stays if its record is lost", async () => {
    const scenario = await Scenario.start(TEMPLATE);
    await scenario.play("maintain node-b");
    await scenario.until(() => scenario.retired.length > 0);
    const uids = uidsOf(scenario.retired);
    await scenario.play("forget web retired; wait 15");
    await scenario.protectedOn("node-a", "node-c");
    expect(scenario.retired).toMatchObject([{ uid: uids[0], disk: "system", reason: "Unknown" }]);
    await scenario.play("delete-pair web; wait 5");
    await scenario.release(uids);
    expect([scenario.status.volumeRelease?.phase, uidsOf(scenario.retired)]).toEqual(["Failed", uids]);
  });
});

describe("a detached disk", () => {
  test.each([TEMPLATE, ADOPTED])("is listed, and attached again with its data: %s", async (source) => {
    const scenario = await detachLogs(source, true);
    expect(scenario.retired).toMatchObject([
      { disk: "logs", reason: "Detached", node: "node-a", isNewest: true },
      { disk: "logs", reason: "Detached", node: "node-b", isNewest: false },
    ]);
    const { claimUids } = scenario;
    await scenario.resize(LOGS);
    expect([scenario.status.hardware?.disks?.length, scenario.retired, scenario.claimUids]).toEqual([2, [], claimUids]);
  });

  test("survives the maintenance of both nodes, and never comes back empty", async () => {
    const scenario = await detachLogs();
    const { retired } = scenario;
    const data = present(scenario.lastWriteOf(retired[0]?.uid), "the disk's data");
    await scenario.play("maintain node-a; wait 25; resume node-a; maintain node-b; wait 25; resume node-b");
    await scenario.protectedOn("node-c", "node-a");
    expect(scenario.retired).toEqual(retired);
    await scenario.resize(LOGS);
    expect(scenario.status.hardware?.message).toBe(
      "the data of detached disk logs is on node-a; switch over to that node first",
    );
    await scenario.play("annotate web twinrun.dev/switchover-to node-a; wait 35");
    expect([scenario.status.hardware?.phase, scenario.retired]).toEqual(["Applied", []]);
    const copies = scenario.cluster.volumes.list().filter(({ disk }) => disk === "logs");
    expect(copies.map(({ content }) => continues(content.write, data))).toEqual([true, true]);
  });

  test("is refused while no replica has its data, until that is released", async () => {
    const scenario = await detachLogs();
    await scenario.play("maintain node-a; wait 25");
    await scenario.resize(LOGS);
    expect(scenario.status.hardware?.message).toContain(
      `is in claim shop/${scenario.retired[0]?.claim ?? ""} on node-a`,
    );
    await scenario.release(uidsOf(scenario.retired));
    await scenario.play("wait 20");
    expect([scenario.status.hardware?.phase, scenario.status.hardware?.disks?.length]).toEqual(["Applied", 2]);
  });

  test("that an edit puts back into a VirtualMachine moves a restart to the node that has its data", async () => {
    const scenario = await Scenario.start(ADOPTED);
    const restart = (id: string): string => `annotate web twinrun.dev/restart ${id}; wait 20`;
    const editDisks = (names: readonly string[]): void => {
      const disks = names.map((name) => ({ name, disk: { bus: "virtio" } }));
      const claimOf = (name: string): string => (name === "system" ? "web-disk" : `${name}-disk`);
      const volumes = names.map((name) => ({ name, persistentVolumeClaim: { claimName: claimOf(name) } }));
      scenario.edit("VirtualMachine", { template: { spec: { domain: { devices: { disks } }, volumes } } });
    };
    editDisks(["system", "logs"]);
    await scenario.play(`claim logs; ${restart("1")}`);
    editDisks(["system"]);
    await scenario.play(restart("2"));
    expect(scenario.retired).toMatchObject([{ claim: "logs-disk", isNewest: true }, { node: "node-b" }]);
    await scenario.play("annotate web twinrun.dev/switchover-to node-b; wait 12");
    editDisks(["system", "logs"]);
    await scenario.play(restart("3"));
    await scenario.protectedOn("node-a", "node-b");
    expect(scenario.lines.join()).toMatch(
      /could not start again on node-b: .*the data of detached disk logs is on node-a/,
    );
  });

  test("is refused without a record of the newest copy", async () => {
    const scenario = await detachLogs();
    await scenario.play("forget web retired; wait 2");
    await scenario.resize(LOGS);
    expect(scenario.status.hardware?.message).toContain("it is unknown whether claim");
  });

  test("gets its record from the note of 0.2.0", async () => {
    const scenario = await detachLogs();
    const pair = present(scenario.cluster.listKind("GuestPair")[0], "a pair");
    const notes = parseNotes(pair);
    const detached = { logs: ["node-b", "node-a"], gone: ["node-a", "node-b"] };
    const earlier = JSON.stringify({ ...notes, retired: undefined, resize: { ...notes?.resize, detached } });
    scenario.cluster.patch("GuestPair", nameOf(pair), { metadata: { annotations: { [NOTES_ANNOTATION]: earlier } } });
    await scenario.resize([{ name: "gone", size: "9Gi" }]);
    expect(scenario.retired).toMatchObject([{ isNewest: false }, { node: "node-b", isNewest: true }]);
    expect(scenario.status.hardware?.message).toContain("the volumes of detached disk gone no longer exist");
  });
});

describe("a release", () => {
  test("deletes nothing that is in use, malformed or replayed", async () => {
    const scenario = await detachLogs();
    const { claimUids, retired } = scenario;
    const text = await scenario.release([...uidsOf(retired), String(claimUids[0])]);
    expect(scenario.status.volumeRelease).toMatchObject({
      phase: "Failed",
      message: expect.stringContaining("no retired"),
    });
    const replayed = JSON.stringify({ ...JSON.parse(text), id: "again", uids: uidsOf(retired) });
    for (const each of ["{", '{"id":"x","uids":[]}', replayed]) {
      await scenario.play(`annotate web ${RELEASE_VOLUMES_ANNOTATION} ${each}; wait 2`);
    }
    expect(scenario.lines.join()).toMatch(/must be JSON with id, uids and basis.*request again is outdated/);
    expect(scenario.claimUids).toEqual(claimUids);
  });

  test("only takes the user's own claim off the list", async () => {
    const scenario = await detachLogs(ADOPTED);
    expect(scenario.retired[0]).toMatchObject({ claim: "web-logs", isUserOwned: true });
    await scenario.release(uidsOf(scenario.retired));
    expect([scenario.status.volumeRelease?.phase, scenario.retired]).toEqual(["Succeeded", []]);
    expect(scenario.names().filter((name) => name.includes("logs"))).toEqual(["PersistentVolumeClaim shop/web-logs"]);
  });
});

describe("the deletion of the ProtectedVM", () => {
  test.each([1, 60])("keeps the only current copy %i s after a failover that is not reported", async (seconds) => {
    const scenario = await Scenario.start(CLAIM);
    const { claimUids } = scenario;
    await scenario.play(`mute node-b; power node-a off; wait ${seconds}; delete web; wait 90`);
    expect(scenario.claimUids).toEqual(claimUids);
    expect(scenario.readCondition("Ready")?.["message"]).toContain("the replica on node-b may have newer data");
  });

  test("keeps a replica that has not reported since a restore of etcd", async () => {
    const scenario = await Scenario.start(ADOPTED);
    const { claimUids } = scenario;
    await scenario.play(RESTORE_ETCD);
    await scenario.play("delete web; wait 70");
    expect(scenario.claimUids).toEqual(claimUids);
    await scenario.play("annotate web twinrun.dev/discard-disks true; wait 10");
    expect(scenario.cluster.get("ProtectedVM", WEB)).toBeUndefined();
  });

  test.each(["released", "unlabelled"])("of an adopted VM waits until its retired volumes are %s", async (how) => {
    const scenario = await detachLogs(ADOPTED);
    const { claim, uid } = present(scenario.retired[1], "the second copy");
    await scenario.play("delete web; wait 10");
    expect(scenario.readCondition("Ready")?.["message"]).toContain(`retired volumes ${claim} have data`);
    if (how === "released") {
      await scenario.release([uid]);
    } else {
      const patch = { metadata: { labels: { [GUEST_LABEL]: null } } };
      scenario.cluster.patch("PersistentVolumeClaim", { namespace: "shop", name: claim }, patch);
    }
    await scenario.play("wait 10");
    expect([scenario.cluster.get("ProtectedVM", WEB), scenario.claimUids.includes(uid)]).toEqual([
      undefined,
      how !== "released",
    ]);
  });

  test("of a template VM deletes its retired volumes too, and reports that", async () => {
    const scenario = await detachLogs();
    await scenario.play("delete web; wait 10");
    expect(scenario.claimUids).toEqual([]);
    expect(scenario.lines.join()).toMatch(/retired volumes logs-\w+, logs-\w+ are deleted with the ProtectedVM/);
  });
});
