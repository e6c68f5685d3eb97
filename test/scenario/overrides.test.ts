/** An override boots only a complete copy, and destroys none. */
import { describe, expect, test } from "@jest/globals";
import type { ProtectedVmStatus } from "../../src/api/protected-vm.ts";
import { encodeReleaseBasis, RELEASE_VOLUMES_ANNOTATION } from "../../src/api/retired-volumes.ts";
import { parseNotes } from "../../src/cluster/core/objects/guest-notes.ts";
import { present } from "../../src/lib/assert.ts";
import { readPath } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";
import { continues, type Volume, type Write } from "./volumes.ts";

const SOURCES = {
  template: "apply db select=pool=x",
  claim: "apply db select=pool=x claim",
  adopted: "vm db stopped lan; apply db ref=db select=pool=x",
};
/** The VM has run alone on node-a, which then fails for longer than the standby. */
const OWNER_LOST = "power node-b off; wait 6; power node-a off; power node-b on; wait 3";

class Site {
  readonly scenario: OperatorScenario;

  private constructor(operatorDies: boolean) {
    this.scenario = new OperatorScenario(operatorDies);
  }

  static async start(source: keyof typeof SOURCES, { operatorDies = false, hasSpare = false } = {}): Promise<Site> {
    const site = new Site(operatorDies);
    await site.run(
      `node node-a pool=x; node node-b pool=x; ${hasSpare ? "node node-c pool=x;" : ""} ${SOURCES[source]}`,
    );
    await site.untilProtected();
    await site.run("wait 2");
    return site;
  }

  run = (commands: string): Promise<void> => this.scenario.run(commands.replaceAll(/; */g, "\n"));

  async until(isMet: () => boolean): Promise<void> {
    for (let left = 150; !isMet(); left -= 1) {
      if (left === 0) {
        throw new Error(`timed out:\n${this.scenario.lines.slice(-60).join("\n")}`);
      }
      await this.run("wait 1");
    }
  }

  untilProtected = (): Promise<void> => this.until(() => this.condition("Ready")?.reason === "Protected");

  get status(): ProtectedVmStatus | undefined {
    return readPath(this.scenario.listProtectedVms()[0], "status") as ProtectedVmStatus | undefined;
  }

  condition = (type: string) => this.status?.conditions?.find((each) => each.type === type);

  get sides() {
    return present(this.scenario.cluster.listPairs()[0], "a pair").spec.sides;
  }

  get record() {
    return this.scenario.agents.recordOf(present(this.scenario.cluster.listPairs()[0], "a pair").spec.guest);
  }

  /** The disk that the node's replica had last. */
  diskOn = (node: string): Volume =>
    present(
      this.scenario.agents.replicaOf(present(this.scenario.cluster.listPairs()[0], "a pair").spec.guest, node)
        .volumes[0],
      "a disk",
    );

  writeOn = (node: string): Write => present(this.diskOn(node).content.write, "a write");

  /** True if a claim has exactly this state of the disk. */
  retains = (write: Write): boolean =>
    this.scenario.cluster.volumes
      .list()
      .some(({ content }) => content.write === write && content.mixedBy === undefined);

  get retiredNodes(): readonly (string | undefined)[] {
    return [...new Set(this.status?.retiredVolumes?.map(({ node }) => node))];
  }

  retiredClaimOn = (node: string): string =>
    present(
      this.status?.retiredVolumes?.find((each) => each.node === node),
      "a retired volume",
    ).claim;

  get refusal(): string | undefined {
    return this.scenario.lines.findLast((line) => line.includes("OverrideRefused"));
  }

  async force(node: string, retired = ""): Promise<void> {
    await this.run(`force db ${node} certain ${retired}; wait 1`);
    await this.until(
      () => this.scenario.listProtectedVms()[0]?.metadata.annotations?.["twinrun.dev/force-owner"] === undefined,
    );
  }

  async release(): Promise<void> {
    const uids = this.status?.retiredVolumes?.map(({ uid }) => uid);
    const basis = encodeReleaseBasis(this.scenario.listProtectedVms()[0]?.metadata.uid, this.status?.volumeRelease);
    await this.run(`annotate db ${RELEASE_VOLUMES_ANNOTATION} ${JSON.stringify({ id: "one", uids, basis })}`);
    await this.until(() => this.retiredNodes.length === 0);
  }
}

describe("an override", () => {
  test.each([
    ["stays off", "wait 1", "node-b", undefined],
    ["returns", "power node-a on", "node-a", expect.stringContaining("node-a may still run the VM")],
  ])("waits for the agent of a node that has only just failed, and that %s", async (_, next, owner, refusal) => {
    const site = await Site.start("template");
    await site.run(`${OWNER_LOST}; wait 4; force db node-b; wait 2`);
    expect([site.refusal, site.record?.owner]).toEqual([undefined, "node-a"]);
    await site.run(next);
    await site.until(() => site.refusal !== undefined || site.record?.owner === "node-b");
    expect([site.refusal, site.record?.owner]).toEqual([refusal, owner]);
  });

  test("is refused for the empty successor of a standby, and boots the previous standby instead", async () => {
    const site = await Site.start("template", { hasSpare: true, operatorDies: true });
    const disk = site.diskOn("node-b");
    await site.run("maintain node-b");
    await site.until(() => site.record?.peer === "node-c");
    await site.run("power node-a off; wait 5; resume node-b");
    const [newest, previous, before] = [
      site.writeOn("node-a"),
      present(disk.content.write, "a write"),
      { ...site.record },
    ];
    await site.force("node-c");
    expect(site.refusal).toMatch(
      /the replica on node-c is Empty.*select the retired replica on node-b \(data of 2026.*--force-owner node-b --retired/,
    );
    expect(site.record).toEqual(before);
    await site.force("node-b");
    await site.run("power node-a on");
    await site.untilProtected();
    expect([site.status?.primary?.node, continues(site.writeOn("node-b"), previous)]).toEqual(["node-b", true]);
    await site.run("wait 3");
    expect([site.retains(newest), site.retiredNodes.includes("node-a")]).toEqual([true, true]);
  });

  test("is refused for a standby that has just moved to another storage class, unless it names the previous volumes", async () => {
    const site = await Site.start("template");
    const disk = site.diskOn("node-b");
    const before = site.sides[1]?.vmi.name;
    await site.run('spec db {"storage":{"second":{"storageClassName":"fast"}}}');
    await site.until(() => site.sides[1]?.vmi.name !== before);
    await site.run("power node-a off; wait 5");
    const [newest, previous] = [site.writeOn("node-a"), present(disk.content.write, "a write")];
    await site.force("node-b");
    expect(site.refusal).toContain(`--force-owner node-b --retired ${site.retiredClaimOn("node-b")}`);
    expect(site.record?.override).toBeUndefined();
    await site.force("node-b", site.retiredClaimOn("node-b"));
    await site.run("power node-a on");
    await site.untilProtected();
    expect([site.retains(newest), continues(site.writeOn("node-b"), previous)]).toEqual([true, true]);
  });

  test("is refused for a standby in the middle of a resync", async () => {
    const site = await Site.start("template");
    await site.run("power node-b off; wait 5; power node-b on");
    await site.until(() => site.diskOn("node-b").content.mixedBy !== undefined);
    await site.run("power node-a off; wait 5");
    await site.force("node-b");
    expect(site.refusal).toMatch(/the replica on node-b is Inconsistent since 2026.*select the replica on node-a/);
    expect(site.record?.override).toBeUndefined();
  });

  test("that loses nothing retires nothing, and GenerationConflict advises it", async () => {
    const site = await Site.start("template");
    await site.run("backup-etcd; kill node-b; wait 3");
    await site.untilProtected();
    const { sides } = site;
    await site.run("restore-etcd; wait 12");
    expect(site.condition("Stalled")).toMatchObject({
      reason: "GenerationConflict",
      message: expect.stringMatching(/select the replica on node-a: [^;]*$/),
    });
    await site.force("node-a");
    await site.untilProtected();
    expect([site.retiredNodes, site.sides]).toEqual([[], sides]);
  });

  test("is not advised by VolumeLost for a peer that is half copied", async () => {
    const site = await Site.start("claim");
    await site.run("power node-b off; wait 5; power node-b on");
    await site.until(() => site.diskOn("node-b").content.mixedBy !== undefined);
    await site.run("kill node-a; delete-volume shop/db-disk; wait 8");
    expect(site.condition("Stalled")).toMatchObject({
      reason: "VolumeLost",
      message: expect.not.stringContaining("--force-owner"),
    });
  });
});

describe("the loser of an override", () => {
  test.each([
    ["template", "current"],
    ["template", "earlier"],
    ["claim", "current"],
  ] as const)("is retained while the VM gets new volumes on the same node: %s, %s engines", async (source, engines) => {
    const site = await Site.start(source);
    await site.run(`engines ${engines}; ${OWNER_LOST}`);
    const [disk, newest] = [site.diskOn("node-a"), site.writeOn("node-a")];
    await site.force("node-b");
    await site.run("power node-a on");
    await site.untilProtected();
    await site.run("wait 3");
    expect([site.retains(newest), site.retiredNodes]).toEqual([true, ["node-a"]]);
    await site.release();
    await site.until(() => (site.diskOn("node-a") === disk) === (source === "claim") && site.record?.isInSync === true);
    expect(site.retains(newest)).toBe(false);
  });

  test("can be selected again, which retires the winner", async () => {
    const site = await Site.start("adopted");
    await site.run(OWNER_LOST);
    const newest = site.writeOn("node-a");
    await site.force("node-b");
    await site.run("power node-a on");
    await site.untilProtected();
    await site.run("wait 2");
    expect(site.status?.staleClaims).toEqual(["db-disk"]);
    const winner = site.diskOn("node-b");
    await site.force("node-a", site.retiredClaimOn("node-a"));
    await site.until(() => site.status?.primary?.node === "node-a" && site.retiredNodes.includes("node-b"));
    await site.untilProtected();
    expect(site.sides[0]?.vmi.name).toBe("db");
    expect([continues(site.writeOn("node-a"), newest), site.retains(present(winner.content.write, "a write"))]).toEqual(
      [true, true],
    );
  });

  test("blocks the end of the protection if it is the VirtualMachine's own, until it is released", async () => {
    const site = await Site.start("adopted", { operatorDies: true });
    await site.run(OWNER_LOST);
    const [disk, newest] = [site.diskOn("node-a"), site.writeOn("node-a")];
    await site.force("node-b");
    await site.run("power node-a on");
    await site.untilProtected();
    await site.run(
      "annotate db twinrun.dev/switchover-to node-a; wait 10; virtctl start db; wait 5; delete db; wait 12",
    );
    expect(JSON.stringify(site.status?.conditions)).toContain(
      `kubectl twinrun retired release db -n shop ${site.retiredClaimOn("node-a")}`,
    );
    expect(site.retains(newest)).toBe(true);
    const latest = site.writeOn("node-b");
    await site.release();
    await site.until(() => site.status === undefined);
    expect(continues(disk.content.write, latest)).toBe(true);
  });

  test("gets no new replica with reprotect Manual", async () => {
    const site = await Site.start("template");
    await site.run(`${OWNER_LOST}; spec db {"failover":{"reprotect":"Manual"}}; wait 1`);
    const newest = site.writeOn("node-a");
    await site.force("node-b");
    await site.run("power node-a on; wait 15");
    expect([site.retains(newest), site.scenario.cluster.listKind("PersistentVolumeClaim").length]).toEqual([true, 2]);
    expect(JSON.stringify(site.status?.conditions)).toMatch(
      /failover.reprotect to be set to Automatic.*kubectl twinrun retired release db/,
    );
    await site.run('spec db {"failover":{"reprotect":"Automatic"}}');
    await site.untilProtected();
    expect(site.retains(newest)).toBe(true);
  });
});

test("reprotect Manual holds when the former primary returns before the one that took over", async () => {
  const site = await Site.start("template");
  await site.run(
    'spec db {"failover":{"reprotect":"Manual"}}; power node-a off; wait 6; power node-b off; wait 80; power node-a on; wait 8',
  );
  const former = site.writeOn("node-a");
  await site.run("power node-b on; wait 15");
  expect([site.status?.primary?.node, site.retains(former)]).toEqual(["node-b", true]);
});

test.each(["template", "adopted"] as const)("the successor of a loser is not given its pod (%s)", async (source) => {
  const site = await Site.start(source);
  const loser = site.sides[0]?.vmi.name;
  await site.run(`grace 30; ${OWNER_LOST}`);
  await site.force("node-b");
  await site.until(() => site.sides[0]?.vmi.name !== loser);
  await site.run("wait 2");
  expect(parseNotes(present(site.scenario.cluster.listPairs()[0], "a pair"))?.launcherPods?.["node-a"]).toEqual([]);
  await site.run("power node-a on");
  await site.untilProtected();
});

test.each([
  ["template", true, "wait 1"],
  ["adopted", true, "wait 1"],
  ["claim", false, "stall-watch node-a; power node-a on; wait 40; resume-watch node-a"],
  ["adopted", false, "operator off; power node-a on; wait 40; operator on"],
  ["template", false, "power node-a on; wait 2; power node-a off; wait 20"],
] as const)("a withdrawal does not outlast the loser (%s, the operator dies: %s, then %s)", async (...row) => {
  const [source, operatorDies, fault] = row;
  const site = await Site.start(source, { operatorDies });
  const loser = site.sides[0]?.vmi.name;
  await site.run(`grace 30; ${OWNER_LOST}`);
  const retired = site.writeOn("node-a");
  await site.force("node-b");
  await site.until(() => site.sides[0]?.vmi.name !== loser);
  await site.run(`${fault}; power node-a on`);
  await site.untilProtected();
  expect([site.retains(retired), site.status?.retiredVolumes?.length]).toEqual([true, 1]);
  await site.force("node-a", site.retiredClaimOn("node-a"));
  await site.until(() => site.status?.primary?.node === "node-a");
  await site.untilProtected();
  expect(continues(site.writeOn("node-a"), retired)).toBe(true);
});
