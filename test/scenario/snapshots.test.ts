/** Snapshots and restores in place, with a fault at each step. */
import { describe, expect, test } from "@jest/globals";
import { isTrue } from "../../src/api/conditions.ts";
import { chooseGrantExpiry } from "../../src/api/restore-grant.ts";
import { encodeRequestBasis, SNAPSHOT_REQUEST_ANNOTATION } from "../../src/api/snapshot-request.ts";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import type { GuestChange } from "../../src/ui/core/guest-changes.ts";
import {
  listSnapshots,
  offerClaimCopy,
  offerRestore,
  offerSnapshot,
  offerSnapshotDeletion,
} from "../../src/ui/core/snapshot-changes.ts";
import { OperatorScenario } from "./scenario.ts";
import { decideCurrentSide } from "../../src/transfer/steps/export-plan.ts";
import { evaluateRecoveryStart } from "../../src/ui/core/new-recovery.ts";

const ENABLED = "policy twinrun-snapshots objective=20";
const NODES = ["node-a", "node-b"];
const TEMPLATE = "apply db nodes=node-a,node-b policy=far";
const ADOPTED = "vm db stopped lan; apply db ref=db nodes=node-a,node-b policy=far";

class Site extends OperatorScenario {
  /** A protected VM whose disks were "good" at the snapshot of that name, and are "bad" now. */
  static async start(commands = TEMPLATE, crashesAlways = false): Promise<Site> {
    const site = new Site(crashesAlways);
    await site.run(`node node-a; node node-b; policy far objective=20; credentials far usable; ${commands}`);
    await site.until(() => site.isReady);
    site.write("good");
    expect(await site.finish(site.request(offerSnapshot, "good"))).toBe("done");
    site.write("bad");
    return site;
  }

  /** A protected VM without a DRPolicy. */
  static async startWithoutPolicy(commands: string, crashesAlways = false): Promise<Site> {
    const site = new Site(crashesAlways);
    await site.run(`node node-a; node node-b; apply db nodes=node-a,node-b; ${commands}`);
    await site.until(() => site.isReady);
    site.write("good");
    return site;
  }

  override run(commands: string): Promise<void> {
    return super.run(commands.replaceAll(";", "\n"));
  }

  get vm(): ProtectedVmView {
    return present(this.listProtectedVms()[0], "a VM") as ProtectedVmView;
  }

  get isReady(): boolean {
    return isTrue(this.vm.status?.conditions, "Ready");
  }

  get contents(): readonly string[] {
    return NODES.map((node) => this.agents.snapshots.replicaOf(node).content);
  }

  write(content: string): void {
    NODES.forEach((node) => Object.assign(this.agents.snapshots.replicaOf(node), { content }));
  }

  request(offer: typeof offerRestore, target: string): GuestChange {
    const offered = offer(this.vm, target, this.cluster.iso());
    const change = { ...offered, patch: offered.patchBy("ann") };
    expect(change.refused).toBeUndefined();
    this.apply(change);
    return change;
  }

  apply({ patch }: GuestChange): void {
    this.cluster.patch("ProtectedVM", { namespace: "shop", name: "db" }, patch);
  }

  async until(isMet: () => boolean): Promise<void> {
    for (let seconds = 0; !isMet(); seconds += 1) {
      if (seconds > 200) {
        throw new Error([...this.lines.slice(-30), JSON.stringify(this.vm.status?.snapshots)].join("\n"));
      }
      await this.run("wait 1");
    }
  }

  async finish({ evaluate }: GuestChange): Promise<string> {
    await this.until(() => evaluate(this.vm).tag !== "waiting");
    return evaluate(this.vm).tag;
  }

  async expectRestored(change: GuestChange): Promise<void> {
    const { boots, stored } = this.agents.snapshots;
    expect(await this.finish(change)).toBe("done");
    await this.until(() => this.isReady && this.vm.status?.snapshots?.restoredTask === undefined);
    expect(this.contents).toEqual(["good", "good"]);
    expect(boots.join(" ")).toMatch(/^(bad )*(good ?)+$/);
    expect([...stored.values()].map(({ content }) => content)).toEqual(["good", "bad"]);
  }
}

test.each([TEMPLATE, ADOPTED])("an operator that dies after every action restores once: %s", async (commands) => {
  const site = await Site.start(commands, true);
  await site.expectRestored(site.request(offerRestore, "good"));
  expect(site.agents.snapshots.boots).toEqual(["good"]);
  expect(await site.finish(site.request(offerSnapshotDeletion, "good"))).toBe("done");
  expect(listSnapshots(site.vm).map(({ name }) => name)).toEqual([expect.stringMatching(/^before-restore-/)]);
});

test.each(["wait 1", "shutdown node-a; wait 45"])("a first snapshot gives a VM its policy: %s", async (commands) => {
  const site = await Site.startWithoutPolicy(ENABLED, true);
  await site.run(commands);
  expect(site.vm.status?.disasterRecovery).toBeUndefined();
  expect(await site.finish(site.request(offerSnapshot, "good"))).toBe("done");
  expect(site.vm.spec?.disasterRecovery).toEqual({ policyRef: { name: "twinrun-snapshots" } });
  expect(site.agents.snapshots.stored.get("good")?.content).toBe("good");
});

test("a restore completes despite a failing edit of the template", async () => {
  const site = await Site.start();
  site.cluster.invalidText = "bogus";
  const virtualMachineTemplate = { spec: { template: { spec: { dnsPolicy: "bogus" } } } };
  site.cluster.patch("ProtectedVM", { namespace: "shop", name: "db" }, { spec: { virtualMachineTemplate } });
  await site.expectRestored(site.request(offerRestore, "good"));
  expect(site.vm.status?.hardware).toMatchObject({ phase: "RolledBack" });
});

test("a VM with its own policy keeps it", async () => {
  const site = await Site.start(`${ENABLED}; ${TEMPLATE}`);
  expect(site.vm.spec?.disasterRecovery).toEqual({ policyRef: { name: "far" } });
});

test.each([
  ["wait 1", "set the chart value snapshots.enabled=true"],
  [`${ENABLED}; credentials twinrun-snapshots missing`, "Secret twinrun-snapshots is missing"],
])("a first snapshot without a usable policy says why, and leaves the VM as it is: %s", async (commands, message) => {
  const site = await Site.startWithoutPolicy(commands);
  const { evaluate } = site.request(offerSnapshot, "good");
  await site.run("wait 2");
  expect(evaluate(site.vm)).toEqual({ tag: "refused", message: expect.stringContaining(message) });
  expect(site.vm.spec?.disasterRecovery).toBeUndefined();
});

test("a first snapshot waits for a long copy, but not for a vault that refuses the VM", async () => {
  const site = await Site.startWithoutPolicy(ENABLED);
  const { vault, snapshots } = site.agents;
  Object.assign(vault, { refusal: "the site has reached its limit of VMs", copySeconds: 30 });
  snapshots.isSilent = true;
  const refused = site.request(offerSnapshot, "good");
  await site.finish(refused);
  expect(refused.evaluate(site.vm)).toEqual({ tag: "refused", message: "the site has reached its limit of VMs" });
  vault.refusal = undefined;
  await site.run("wait 2");
  const change = site.request(offerSnapshot, "good");
  await site.run("wait 2; skip 3600; wait 45");
  expect([site.vm.status?.disasterRecovery?.newestPoint, change.evaluate(site.vm).tag]).toEqual([
    expect.any(String),
    "waiting",
  ]);
  snapshots.isSilent = false;
  expect(await site.finish(change)).toBe("done");
});

test("the status and the grant name the requester, and a long restore gets new grants for the same point", async () => {
  const site = await Site.start();
  const readTerms = (): unknown =>
    JSON.parse(site.cluster.listPairs()[0]?.spec.recovery?.snapshotTask?.grant ?? "null");
  const change = site.request(offerRestore, "good");
  await site.until(() => site.contents[0] === "mixed");
  site.agents.snapshots.failingStep = "Disks";
  await site.run("skip 7200; wait 2");
  const point = site.agents.snapshots.stored.get("good")?.point;
  expect(readTerms()).toMatchObject({ name: "shop/db", point, by: "ann" });
  expect(readTerms()).toHaveProperty("expiresAtMs", chooseGrantExpiry(site.cluster.nowMs));
  site.agents.snapshots.failingStep = undefined;
  await site.expectRestored(change);
  expect(readTerms()).toBeNull();
  await site.finish(site.request(offerSnapshotDeletion, "good"));
  expect(site.vm.status?.snapshots?.request).toMatchObject({ action: "Delete", requestedBy: "ann" });
  expect(site.lines.join("\n")).toMatch(/Restored.*requested by ann[^]*SnapshotDeleted.*requested by ann/);
});

test("a name that the API server has not checked voids a request, and one of release 0.2.0 needs none", async () => {
  const site = await Site.start();
  const basis = encodeRequestBasis(site.vm.metadata.uid, site.vm.status);
  const fields = `"id":"1","action":"Delete","target":"good","basis":"${basis}"`;
  const send = async (text: string): Promise<unknown> => {
    const metadata = { annotations: { [SNAPSHOT_REQUEST_ANNOTATION]: text } };
    site.cluster.patch("ProtectedVM", { namespace: "shop", name: "db" }, { metadata });
    await site.run("wait 4");
    const { action, requestedBy } = site.vm.status?.snapshots?.request ?? {};
    return [action, requestedBy];
  };
  for (const text of [
    `{${fields},"who":"root"}`,
    `{"who":"bob",${fields},"who":"root"}`,
    `{ "who":"root",${fields}}`,
  ]) {
    expect(await send(text)).toEqual(["Take", "ann"]);
  }
  expect(await send(`{${fields}}`)).toEqual(["Delete", undefined]);
});

const killAgent =
  (node: string) =>
  async (site: Site): Promise<void> => {
    site.agents.crash(node);
    await site.run("wait 3");
    site.agents.start(node);
  };

test.each(
  Object.entries({
    "the operator": (site: Site) => site.run("operator off; wait 6; operator on"),
    "the primary's agent": killAgent("node-a"),
    "the standby's agent": killAgent("node-b"),
    "both nodes": (site: Site) =>
      site.run("power node-a off; power node-b off; wait 8; power node-a on; power node-b on"),
  }),
)(
  "a restore survives the loss of %s in any second",
  async (_, inject) => {
    const phases = new Set<string | undefined>();
    for (let seconds = 1; !phases.has("Succeeded"); seconds += 1) {
      const site = await Site.start();
      const change = site.request(offerRestore, "good");
      await site.run(`wait ${seconds}`);
      phases.add(site.vm.status?.snapshots?.request?.phase);
      await inject(site);
      await site.expectRestored(change);
    }
    expect([...phases]).toEqual(["Pending", "Stopping", "Copying", "Finishing", "Starting", "Succeeded"]);
  },
  120_000,
);

test.each(["mixed", "good"])(
  "after an override the other replica is restored, if the lost owner's disks were %s",
  async (content) => {
    const site = await Site.start();
    const change = site.request(offerRestore, "good");
    await site.until(() => site.contents[0] === content);
    await site.run("power node-a off; wait 100; force db node-b certain");
    await site.finish(change);
    expect(site.vm.status?.primary?.node).toBe("node-b");
    await site.run("power node-a on");
    await site.expectRestored(change);
  },
);

test("a standby in the middle of its resync does not boot, even with an override", async () => {
  const site = await Site.start();
  await site.finish(site.request(offerRestore, "good"));
  await site.until(() => site.contents[1] === "mixed");
  await site.run("power node-a off; wait 100; force db node-b certain; wait 20");
  expect(site.agents.snapshots.boots).toEqual(["good"]);
  await site.run("power node-a on");
  await site.until(() => site.isReady);
  expect([site.vm.status?.primary?.node, site.contents]).toEqual(["node-a", ["good", "good"]]);
});

test.each([
  ["Vault", []],
  ["Disks", ["bad"]],
] as const)("a failure in the step %s leaves the VM running as it was", async (step, boots) => {
  const site = await Site.start();
  site.agents.snapshots.failingStep = step;
  expect(await site.finish(site.request(offerRestore, "good"))).toBe("refused");
  await site.until(() => site.isReady);
  expect([site.contents, site.agents.snapshots.boots]).toEqual([["bad", "bad"], boots]);
});

test.each([
  [TEMPLATE, 'spec db {"runState":"Stopped"}'],
  [TEMPLATE, "shutdown node-a"],
  [ADOPTED, "virtctl stop db"],
])("a stopped VM is saved and restored without a boot: %s; %s", async (commands, stop) => {
  const site = await Site.start(commands);
  await site.run(`${stop}; wait 45`);
  expect(await site.finish(site.request(offerSnapshot, "cold"))).toBe("done");
  expect(await site.finish(site.request(offerRestore, "good"))).toBe("done");
  await site.run("wait 10");
  const { boots, stored } = site.agents.snapshots;
  expect([boots, stored.get("cold")?.content, site.contents[0], site.vm.status?.power?.phase]).toEqual([
    [],
    "bad",
    "good",
    "Stopped",
  ]);
});

test("a reapplied request restores nothing", async () => {
  const site = await Site.start();
  const change = site.request(offerRestore, "good");
  await site.expectRestored(change);
  site.write("later");
  for (const name of ["one", "two"]) {
    site.apply(change);
    await site.run("wait 30");
    await site.finish(site.request(offerSnapshot, name));
  }
  expect(site.contents).toEqual(["later", "later"]);
});

test.each(["delete db", 'spec db {"disasterRecovery":null}'])(
  "half-restored disks are completed despite: %s",
  async (command) => {
    const site = await Site.start(ADOPTED);
    site.request(offerRestore, "good");
    await site.until(() => site.contents[0] === "mixed");
    site.agents.snapshots.failingStep = "Disks";
    await site.run(`${command}; wait 20`);
    expect(JSON.stringify(site.vm.status?.conditions)).toContain("the restore");
    expect(() => decideCurrentSide(site.vm, { tag: "unknown", why: "" }, true)).toThrow("restore");
    site.agents.snapshots.failingStep = undefined;
    await site.run("wait 40");
    expect(site.contents[0]).toBe("good");
    expect(site.listProtectedVms()).toHaveLength(command === "delete db" ? 0 : 1);
  },
);

test("a restore is refused during a change of hardware, and works after it", async () => {
  const site = await Site.start();
  await site.run(`spec db {"hardware":{"cpus":4,"restartAt":"${site.cluster.iso()}"}}`);
  await site.until(() => site.vm.status?.hardware?.phase === "Restarting");
  expect(await site.finish(site.request(offerRestore, "good"))).toBe("refused");
  await site.until(() => site.isReady && site.vm.status?.hardware?.phase === "Applied");
  await site.expectRestored(site.request(offerRestore, "good"));
});

test("a restore ends when another site takes over, so that it cannot roll the VM back after the failback", async () => {
  const site = await Site.start();
  const change = site.request(offerRestore, "good");
  await site.until(() => site.vm.status?.snapshots?.request?.phase === "Copying");
  await site.run("power node-a off; power node-b off; wait 8; vault superseded; power node-a on; power node-b on");
  expect(await site.finish(change)).toBe("refused");
  site.write("later");
  await site.run("vault on; wait 30");
  expect(site.contents).toEqual(["later", "later"]);
});

test("a restore of half-restored disks outlasts an outage of the vault, also when it is requested again", async () => {
  const site = await Site.start();
  site.request(offerRestore, "good");
  await site.until(() => site.contents[0] === "mixed");
  site.agents.snapshots.failingStep = "Disks";
  await site.run("wait 3");
  const change = site.request(offerRestore, "good");
  site.agents.snapshots.isSilent = true;
  await site.run("wait 130");
  site.agents.snapshots.isSilent = false;
  site.agents.snapshots.failingStep = undefined;
  expect([await site.finish(change), site.contents[0]]).toEqual(["done", "good"]);
});

test("a restore after which the VM stays down is no success", async () => {
  const site = await Site.start();
  const change = site.request(offerRestore, "good");
  await site.until(() => site.vm.status?.snapshots?.request?.phase === "Finishing");
  site.cluster.overQuota = "shop/";
  await site.run("wait 10; skip 900");
  expect(await site.finish(change)).toBe("refused");
});

test("a restore leaves the good replica alone if the owner's disk was emptied", async () => {
  const site = await Site.start();
  site.agents.stopsCleanly = false;
  await site.run('spec db {"runState":"Stopped"}; wait 20; empty-volume node-a');
  expect(await site.finish(site.request(offerRestore, "good"))).toBe("refused");
  expect(site.vm.status?.snapshots?.request?.message).toContain("the replica on node-a is Empty");
  expect([site.contents, [...site.agents.snapshots.stored.keys()]]).toEqual([["new", "bad"], ["good"]]);
});

test("a restore replaces lost volumes if no replica has a copy", async () => {
  const site = await Site.start();
  await site.run('spec db {"runState":"Stopped"}; wait 20; empty-volume node-a; empty-volume node-b');
  await site.run('spec db {"runState":"Running"}; wait 40');
  expect(await site.finish(site.request(offerRestore, "good"))).toBe("done");
  await site.until(() => site.isReady);
  expect(site.contents).toEqual(["good", "good"]);
});

test("a restore does not wait forever for pods whose new hardware does not fit", async () => {
  const site = await Site.start();
  await site.run('spec db {"runState":"Stopped","hardware":{"cpus":4}}; wait 20');
  site.cluster.overQuota = "shop/";
  const change = site.request(offerRestore, "good");
  await site.until(() => site.vm.status?.hardware?.phase === "RollingBack");
  site.cluster.overQuota = undefined;
  expect([await site.finish(change), site.contents[0], site.agents.snapshots.boots]).toEqual(["done", "good", []]);
});

test("a VM that is unprotected during its restore runs afterwards", async () => {
  const site = await Site.start(ADOPTED);
  site.request(offerRestore, "good");
  await site.until(() => site.contents[0] === "mixed");
  await site.run("delete db; wait 40");
  expect([site.listProtectedVms(), site.agents.snapshots.boots]).toEqual([[], ["good"]]);
});

test("VMs that are recovered together boot in their start order", async () => {
  const site = new Site();
  await site.run(
    "node node-a; node node-b; keep shop/app 3; keep shop/db 3; apply app recover=shop/app use=Takeover nodes=node-a,node-b; " +
      'spec app {"start":{"order":1}}; wait 2; apply db recover=shop/db use=Takeover nodes=node-a,node-b',
  );
  const listRunning = (): readonly string[] =>
    site
      .listProtectedVms()
      .flatMap((vm) => (evaluateRecoveryStart(vm as ProtectedVmView).tag === "done" ? [vm.metadata.name] : []));
  await site.until(() => listRunning().length > 0);
  expect(site.cluster.get("VirtualMachineInstance", { namespace: "shop", name: "app" })?.status?.["phase"]).not.toBe(
    "Running",
  );
  expect(listRunning()).toEqual(["db"]);
  await site.until(() => listRunning().length === 2);
});

test("a restore uses the other node if the primary's is cordoned", async () => {
  const site = await Site.start();
  await site.run("cordon node-a");
  expect(await site.finish(site.request(offerRestore, "good"))).toBe("done");
  expect([site.vm.status?.primary?.node, site.agents.snapshots.boots]).toEqual(["node-b", ["good"]]);
});

test.each(["before", "after"])("a restore does not stop the VM if the quorum fails %s its request", async (when) => {
  const site = await Site.start();
  site.agents.hasQuorum = when === "after";
  await site.run("wait 1");
  const change = site.request(offerRestore, "good");
  await site.run("wait 1");
  site.agents.hasQuorum = false;
  expect(await site.finish(change)).toBe("refused");
  expect(site.vm.status?.snapshots?.request?.message).toContain(
    "could not start again: node-a: it cannot use the quorum",
  );
  expect([site.cluster.listPairs()[0]?.spec.power, site.contents]).toEqual([undefined, ["bad", "bad"]]);
});

describe("a restore into a new claim", () => {
  const DISKS = [
    { id: "logs", bytes: 2 ** 30 },
    { id: "system", bytes: 2 ** 33 },
  ];

  /** The cluster's own vault has the snapshot, or with `at` another point of the same number. */
  async function start(commands = TEMPLATE, crashesAlways = false, at?: string): Promise<Site> {
    const site = await Site.start(commands, crashesAlways);
    const { guest } = present(site.cluster.listPairs()[0]?.spec.recovery, "a DRPolicy");
    const points = listSnapshots(site.vm).map((each) => ({
      number: each.point,
      at: at ?? each.at,
      kind: each.kind,
      bytes: 1,
    }));
    site.cluster.recoverySite.putGuest({ guest, site: "here", disks: DISKS, generation: 0, points });
    return site;
  }

  const copy = (site: Site, claim: string, disk?: string): GuestChange =>
    site.request((vm, target, id) => offerClaimCopy(vm, { target, claim, disk }, id), "good");
  const listObjects = ({ cluster }: Site): readonly string[] =>
    [
      ...cluster.listKind("PersistentVolumeClaim"),
      ...cluster.listKind("Pod"),
      ...cluster.listKind("VirtualMachineInstance"),
    ].map(({ kind, metadata }) => `${kind} ${metadata.name} ${metadata.name === "old" ? "" : (metadata.uid ?? "")}`);
  const readFillCommand = ({ cluster }: Site): string =>
    JSON.stringify(cluster.listKind("Pod").find(({ metadata }) => metadata.name.startsWith("copy-"))?.spec ?? "");

  test.each([
    [TEMPLATE, false, undefined, '"--point","1","--disk","1","--bytes","8589934592"'],
    [ADOPTED, true, "logs", '"--point","1","--disk","0","--bytes","1073741824"'],
  ])("leaves the VM as it is, and only the claim behind: %s", async (commands, crashesAlways, disk, flags) => {
    const site = await start(commands, crashesAlways);
    const before = listObjects(site);
    const change = copy(site, "old", disk);
    await site.until(() => readFillCommand(site).includes(flags));
    expect(readFillCommand(site)).toContain('"key":"metadata.name","operator":"In","values":["node-a"]');
    expect([site.vm.status?.retiredVolumes, site.cluster.listPairs()[0]?.spec.recovery?.snapshotTask]).toEqual([
      undefined,
      undefined,
    ]);
    expect(await site.finish(change)).toBe("done");
    await site.run("wait 3");
    expect(listObjects(site).toSorted()).toEqual([...before, "PersistentVolumeClaim old "].toSorted());
    expect([site.isReady, ...site.contents]).toEqual([true, "bad", "bad"]);
    const claim = site.cluster.get("PersistentVolumeClaim", { namespace: "shop", name: "old" });
    expect([...site.cluster.recoverySite.movedVolumes]).toEqual([claim?.spec?.["volumeName"]]);
    await site.run("delete db; wait 40");
    expect(listObjects(site)).toContain("PersistentVolumeClaim old ");
  });

  test.each([
    ["claim other", "other-disk", undefined, "exists already"],
    ["wait 0", "old", "typo", "good has no disk typo; it has: logs, system"],
    ["fail-fills the point is damaged", "old", undefined, "the point is damaged"],
    ["own-vault off", "old", undefined, "the vault does not answer"],
  ])("fails after %s (%s, %s), and leaves nothing behind", async (commands, claim, disk, message) => {
    const site = await start();
    await site.run(commands);
    const before = listObjects(site);
    expect(await site.finish(copy(site, claim, disk))).toBe("refused");
    await site.run("wait 3");
    expect([site.vm.status?.snapshots?.request?.message, listObjects(site)]).toEqual([
      expect.stringContaining(message),
      before,
    ]);
  });

  test("takes no other point of the same number", async () => {
    const site = await start(TEMPLATE, false, "2020-01-01T00:00:00.000Z");
    expect(await site.finish(copy(site, "old"))).toBe("refused");
    expect(site.vm.status?.snapshots?.request?.message).toContain("does not have point 1 of the VM");
  });

  test("gives way to a restore in place, and to the deletion of the VM", async () => {
    const [restored, deleted] = [await start(), await start()];
    for (const site of [restored, deleted]) {
      copy(site, "old");
      await site.until(() => readFillCommand(site).includes("fill"));
    }
    await restored.expectRestored(restored.request(offerRestore, "good"));
    await deleted.run("delete db; wait 40");
    expect([restored, deleted].flatMap(listObjects).filter((each) => / (copy-|old )/.test(each))).toEqual([]);
  });
});
