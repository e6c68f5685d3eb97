/** An upgrade from 0.5.0 with the defaults of 0.2.0: no new default costs a VM its run, or all VMs their standbys. */
import { describe, expect, test } from "@jest/globals";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import { hasCdDrive } from "../../src/cluster/core/guest/machine-pinning.ts";
import { type ClusterObject, REVISION_LABEL } from "../../src/cluster/core/objects/cluster-objects.ts";
import { summarizePair } from "../../src/cluster/core/objects/pair-summary.ts";
import { type Json, mergeJson, readPath, readText } from "../../src/lib/json-merge.ts";
import { planProtectedVm } from "../../src/operator/core/protected-vm.ts";
import { nameOf, SYSTEM } from "./cluster.ts";
import { ovnConfigs, OvnScenario, PROTECT } from "./ovn-scenario.ts";

const VMI = "VirtualMachineInstance";
const NODES = "node node-a; node node-b";
const WEB = "apply web nodes=node-a,node-b";
const FLEET = `${NODES}; ${WEB}; apply mail nodes=node-b,node-a mode=HighAvailability; vm db stopped lan; apply db ref=db nodes=node-a,node-b`;
/** These make the operator write the GuestPair that the earlier defaults gave. */
const EARLIER_SPEC = {
  checkpoint: { maxSlowdownPercent: 50, durableCommits: false },
  hardware: { cdDrive: { state: "Absent" } },
};
const MIB = 2 ** 20;

class Upgrade extends OvnScenario {
  /** The most VMs that were without a standby in the same second. */
  unprotectedMax = 0;
  /** How often a VM has booted since the upgrade. */
  bootsCount = 0;

  /** Protects the VMs, and leaves their objects as 0.5.0 wrote them. No operator leads afterwards. */
  async install(commands: string, then = ""): Promise<this> {
    const { cluster } = this;
    await this.play(commands);
    this.patchAll("ProtectedVM", { spec: EARLIER_SPEC });
    await this.play(`wait 20; ${then}; operator off`);
    this.patchAll("ProtectedVM", { spec: { checkpoint: null, hardware: null } });
    this.patchAll("GuestPair", { spec: { checkpoint: { durableCommits: null }, failover: { probeHosts: null } } });
    for (const vmi of cluster.listKind(VMI).filter(({ metadata }) => metadata.name.startsWith("web-"))) {
      const ownerReferences = [{ apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", name: "web", uid: "uid" }];
      cluster.patch(VMI, nameOf(vmi), { metadata: { ownerReferences } });
    }
    await this.play("wait 2");
    cluster.volumes.onStart = (_, how) => void (this.bootsCount += Number(how === "boot"));
    return this;
  }

  patchAll(kind: string, patch: Json): void {
    this.cluster.listKind(kind).forEach((object) => this.cluster.patch(kind, nameOf(object), patch));
  }

  async pass(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second += 1) {
      await this.play("wait 1");
      this.unprotectedMax = Math.max(this.unprotectedMax, this.unprotectedCount);
    }
  }

  /** By the quorum's records, which the reports may lag behind. */
  get unprotectedCount(): number {
    return this.cluster.listPairs().filter(({ spec }) => this.agents.recordOf(spec.guest)?.isInSync !== true).length;
  }

  get durableCount(): number {
    return this.cluster.listPairs().filter(({ spec }) => spec.checkpoint.durableCommits === true).length;
  }

  get instances(): readonly ClusterObject[] {
    return this.cluster.listKind(VMI);
  }

  count(text: string): number {
    return this.lines.filter((line) => line.includes(text)).length;
  }
}

describe("durable commits", () => {
  test.each([false, true])("reach one running VM at a time, in its VMIs (the operator dies: %s)", async (dies) => {
    const site = await new Upgrade(dies).install(FLEET);
    const uids = site.instances.map(({ metadata }) => metadata.uid);
    await site.play("operator on");
    await site.pass(40);
    expect(site).toMatchObject({ durableCount: 3, unprotectedMax: 1, unprotectedCount: 0, bootsCount: 0 });
    expect(site.instances.map(({ metadata }) => metadata.uid)).toEqual(uids);
    expect(site.count("starts a new session")).toBe(3);
  });

  test("come with the renewal of a standby, and cost no further resync", async () => {
    const site = await new Upgrade().install(FLEET);
    await site.play("outdate-hook; operator on");
    await site.pass(120);
    expect(site).toMatchObject({ durableCount: 3, unprotectedMax: 1, unprotectedCount: 0, bootsCount: 0 });
    expect(site.count("starts a new session")).toBe(0);
  });

  test("do not depend on renewals", async () => {
    const site = await new Upgrade().install(FLEET);
    site.cluster.renewsLaunchers = false;
    await site.play("outdate-hook; operator on");
    await site.pass(40);
    expect(site).toMatchObject({ durableCount: 3, unprotectedMax: 1, unprotectedCount: 0 });
  });

  test.each(["differs", "unknown"])("reach VMs that stay on their launchers, because a trial %s", async (outcome) => {
    const site = await new Upgrade().install(`${NODES}; ${WEB}`);
    const uids = site.instances.map(({ metadata }) => metadata.uid);
    await site.play(`outdate ${outcome}; operator on; wait 15; skip 300; wait 25`);
    expect(site.readCondition("Reconciling")).toMatchObject({ reason: "RenewalBlocked" });
    expect(site).toMatchObject({ durableCount: 1, unprotectedCount: 0, bootsCount: 0 });
    expect(site.instances.map(({ metadata }) => metadata.uid)).toEqual(uids);
  });

  test("keep the turn, and hold the agent rollout up, while the reports predate the new session", async () => {
    const site = await new Upgrade().install(FLEET);
    await site.play("mute node-a; mute node-b; operator on");
    await site.pass(20);
    expect(site.durableCount).toBe(1);
    expect(site.cluster.listPairs().filter((pair) => !summarizePair(pair).isRedundant)).toHaveLength(1);
    await site.play("unmute node-a; unmute node-b");
    await site.pass(40);
    expect(site).toMatchObject({ durableCount: 3, unprotectedMax: 1, unprotectedCount: 0 });
  });

  test("reach the next VM after ten minutes, if the new session is never reported", async () => {
    const site = await new Upgrade().install(FLEET);
    await site.play("mute node-a; mute node-b; operator on; wait 10; skip 600; wait 10");
    expect(site.durableCount).toBe(2);
  });

  const setRevision = ({ cluster }: Upgrade, revision: string | null): void =>
    cluster.patch(
      "Pod",
      { namespace: SYSTEM, name: "agent-node-b" },
      { metadata: { labels: { [REVISION_LABEL]: revision } } },
    );

  test.each<[string, (site: Upgrade, isOn: boolean) => unknown]>([
    ["the agent rollout", (site, isOn) => setRevision(site, isOn ? "next" : null)],
    ["an agent that is not ready", ({ cluster }, isOn) => cluster.setAgentReady("node-b", !isOn)],
    ["the quorum", ({ agents }, isOn) => (agents.hasQuorum = !isOn)],
    ["a verification", ({ agents }, isOn) => (agents.renewals.isVerificationRequired = isOn)],
  ])("wait for %s", async (_, block) => {
    const site = await new Upgrade().install(`${NODES}; ${WEB}`);
    block(site, true);
    await site.play("wait 1; operator on; wait 10");
    expect(site.durableCount).toBe(0);
    block(site, false);
    await site.pass(15);
    expect(site).toMatchObject({ durableCount: 1, unprotectedCount: 0 });
  });

  test("wait while another VM has no standby, which gets them with its new one", async () => {
    const site = await new Upgrade().install(FLEET);
    await site.play("fail-starts no image; kill node-b web; wait 3; operator on; wait 20");
    expect(site).toMatchObject({ durableCount: 1, unprotectedCount: 1 });
    expect(site.count("starts a new session")).toBe(0);
  });

  test("wait for the turn if a VMI is gone while its replica is still in sync", async () => {
    const site = await new Upgrade().install(`${NODES}; ${WEB}`);
    await site.play("mute node-a; mute node-b; erase-vmi second/web; operator on; wait 1");
    expect(site.durableCount).toBe(0);
  });

  test("are there when a stopped VM starts", async () => {
    const site = await new Upgrade().install(`${NODES}; ${WEB}`, 'spec web {"runState":"Stopped"}; wait 15');
    await site.play("operator on; wait 5");
    expect(site).toMatchObject({ durableCount: 1, instances: [] });
    await site.play('spec web {"runState":"Running"}; wait 20');
    expect(site).toMatchObject({ unprotectedCount: 0, bootsCount: 1 });
    expect(site.count("starts a new session")).toBe(0);
  });

  test.each([false, true])("follow a VM's own setting %s at once", async (durableCommits) => {
    const site = await new Upgrade().install(`${NODES}; ${WEB}`);
    site.patchAll("ProtectedVM", { spec: { checkpoint: { durableCommits } } });
    await site.play("operator on; wait 1");
    expect(site.cluster.listPairs()[0]?.spec.checkpoint.durableCommits).toBe(durableCommits);
    await site.play("wait 15");
    expect(site.count("starts a new session")).toBe(Number(durableCommits));
  });
});

test("host probes, the slowdown and the owners of VMIs change at once, because they cost no standby", async () => {
  const site = await new Upgrade().install(FLEET);
  await site.play("operator on");
  await site.pass(2);
  const settings = site.cluster
    .listPairs()
    .map(({ spec }) => [spec.mode, spec.failover.probeHosts, spec.checkpoint.maxSlowdownPercent]);
  expect(settings).toEqual([
    ["FaultTolerant", true, undefined],
    ["HighAvailability", undefined, undefined],
    ["FaultTolerant", true, undefined],
  ]);
  expect(site.instances.flatMap(({ metadata }) => metadata.ownerReferences ?? [])).toEqual([]);
  expect(site.unprotectedMax).toBe(0);
});

test("the new replicas of a VM without the CD drive have none, and no restart is requested", async () => {
  const site = await new Upgrade().install(FLEET);
  await site.play("outdate-hook; operator on; wait 120");
  expect(site.instances.map(({ metadata }) => metadata.annotations?.[vmiAnnotations.hookImage])).not.toContain(
    undefined,
  );
  expect(site.instances.filter((vmi) => hasCdDrive(vmi))).toEqual([]);
  expect(site.listProtectedVms().map((vm) => readPath(vm, "status", "hardware", "phase"))).toEqual(
    Array(3).fill("Applied"),
  );
  expect(site).toMatchObject({ unprotectedCount: 0, bootsCount: 0 });
});

test("replicas that share a hostname on OVN keep it, and only the next standby gets its own", async () => {
  const site = await (await new Upgrade().createVm(ovnConfigs.layer2)).install(PROTECT);
  const listHostnames = (): unknown => site.instances.map(({ spec }) => readText(spec, "hostname"));
  site.patchAll(VMI, { spec: { hostname: "web" } });
  await site.play("operator on; wait 15");
  expect(listHostnames()).toEqual(["web", "web"]);
  await site.play("kill node-b; wait 15");
  expect(listHostnames()).toEqual(["web", expect.stringMatching(/^web-\w{6}$/)]);
  expect(site).toMatchObject({ unprotectedCount: 0, bootsCount: 0 });
});

test("a VM whose network only the installation allowed stays protected, and starts again", async () => {
  const site = await new Upgrade().createVm({ type: "bridge", ipam: { type: "host-local" } });
  await site.play(`${PROTECT}; wait 3`);
  expect(site.readCondition("Stalled")).toMatchObject({ reason: "NotProtectable" });
  await site.install("annotate web twinrun.dev/allow-network-loss true");
  await site.play("annotate web twinrun.dev/allow-network-loss; outdate-hook; operator on; wait 60");
  expect(site).toMatchObject({ durableCount: 1, unprotectedCount: 0, bootsCount: 0 });
  await site.play("annotate web twinrun.dev/restart true; wait 30");
  expect(site.readCondition("Ready")).toMatchObject({ status: "True" });
  expect(site.bootsCount).toBe(1);
});

describe("raised memory limits", () => {
  const size = { memory: "64Gi" };
  const resources = { requests: size, limits: size };
  const [usedMiB, raiseMiB] = [2 * 65_536, 392];

  /** A VM of 64 GiB whose request equals its limit, with `spareMiB` left in the quota. */
  async function renew(field: "requests" | "limits", spareMiB: number, areRaised = false): Promise<Upgrade> {
    const site = new Upgrade();
    site.plan = (observed) => {
      const plan = planProtectedVm(observed);
      const patch = areRaised ? {} : { object: { spec: { domain: { resources } } } };
      const isInstance = (action: (typeof plan.actions)[number]): boolean =>
        action.tag === "createObject" && action.object.kind === VMI;
      return {
        ...plan,
        actions: plan.actions.map((each) => (isInstance(each) ? (mergeJson(each, patch) as typeof each) : each)),
      };
    };
    await site.play(`operator on; ${NODES}; ${WEB}`);
    site.patchAll("Node", { status: { allocatable: { memory: "1Ti" } } });
    const template = { spec: { domain: { memory: { guest: "64Gi" }, resources } } };
    site.patchAll("ProtectedVM", { spec: { virtualMachineTemplate: { spec: { template } } } });
    await site.install("");
    site.plan = planProtectedVm;
    site.cluster.memoryQuota = { field, bytes: (usedMiB + spareMiB) * MIB };
    await site.play("outdate-hook; operator on; wait 10; skip 90");
    await site.pass(50);
    return site;
  }

  const listLimits = ({ instances }: Upgrade): unknown =>
    instances.map(({ spec }) => readText(spec, "domain", "resources", "limits", "memory"));

  test.each([
    ["limits", raiseMiB - 1],
    ["requests", raiseMiB - 1],
    ["requests", 2 * raiseMiB - 1],
  ] as const)("a quota of %s with %i MiB to spare fails the trial, and both replicas stay", async (field, spareMiB) => {
    const site = await renew(field, spareMiB);
    expect(listLimits(site)).toEqual(["64Gi", "64Gi"]);
    expect(site.readCondition("Reconciling")).toMatchObject({
      reason: "RenewalBlocked",
      message: expect.stringContaining("exceeded quota"),
    });
    expect(site).toMatchObject({ unprotectedCount: 0, durableCount: 1 });
  });

  test("a quota that has space for both raises lets the renewal finish", async () => {
    const site = await renew("requests", 2 * raiseMiB);
    expect(listLimits(site)).toEqual(["65928Mi", "65928Mi"]);
    expect(site).toMatchObject({ unprotectedCount: 0, bootsCount: 0 });
  });

  test("the trial of replicas that are raised already needs no space for that", async () => {
    const site = await renew("requests", 2 * raiseMiB + 64, true);
    expect([site.count("Renewing"), site.count("RenewalBlocked")]).toEqual([1, 0]);
  });
});
