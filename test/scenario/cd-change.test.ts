/** The operator's part of a CD change: the drive, the pod that reads the claim, and what the status claims. */
import { describe, expect, test } from "@jest/globals";
import type { HardwareStatus } from "../../src/api/hardware-spec.ts";
import { hasCdDrive } from "../../src/cluster/core/guest/machine-pinning.ts";
import { type ClusterObject, isTerminating } from "../../src/cluster/core/objects/cluster-objects.ts";
import { type Json, readObject, readText } from "../../src/lib/json-merge.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";

const TEMPLATE = "apply web select=zone=red";
const SOURCES = { template: TEMPLATE, adopted: `vm web stopped lan; ${protectVm}` };
const insert = (claim: string | null): string => `twinrun resize web ${JSON.stringify({ insertedCd: claim })}`;

class Site extends PresetScenario {
  /** The state that the kubelets give to the containers of CD pods. */
  podState: Json = { running: {} };

  /** A protected VM on node-a. The claim `one` is on that node, `two` on the standby's, and `far` on a third. */
  static async start(source = TEMPLATE, hasDrive = true): Promise<Site> {
    const site = new Site();
    await site.play(`node node-a zone=red; node node-b zone=red; node node-c; ${source}`);
    site.edit("ProtectedVM", hasDrive ? {} : { hardware: { cdDrive: { state: "Absent" } } });
    await site.reach("Applied");
    site.edit("ProtectedVM", { hardware: null });
    Object.entries({ one: "node-a", two: "node-b", far: "node-c" }).forEach(([name, node]) =>
      site.addClaim(name, node),
    );
    return site;
  }

  addClaim(name: string, node: string): void {
    const spec = { resources: { requests: { storage: "1Gi" } } };
    const claim = this.cluster.put({
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
      metadata: { namespace: "shop", name },
      spec,
    });
    this.cluster.bindTo(claim, node);
  }

  get hardware(): Partial<HardwareStatus> {
    return readObject(this.cluster.listKind("ProtectedVM")[0], "status", "hardware");
  }

  get stopsCount(): unknown {
    return readObject(this.cluster.listKind("GuestPair")[0], "spec", "power")["cycle"] ?? 0;
  }

  get pods(): readonly ClusterObject[] {
    return this.cluster.listKind("Pod").filter(({ metadata }) => metadata.name.startsWith("twinrun-cd-"));
  }

  /** Whether each replica has the drive. */
  get drives(): readonly boolean[] {
    const vmis = this.cluster.listKind("VirtualMachineInstance").filter((vmi) => !isTerminating(vmi));
    return vmis.map((vmi) => hasCdDrive(vmi));
  }

  async pass(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second += 1) {
      await this.play("wait 1");
      for (const { metadata } of this.pods) {
        const containerStatuses = [{ name: "cd", state: this.podState }];
        this.cluster.setStatus("Pod", { namespace: "shop", name: metadata.name }, { containerStatuses });
      }
    }
  }

  async reach(phase: HardwareStatus["phase"]): Promise<void> {
    await this.pass(1);
    for (let seconds = 1; seconds < 100; seconds += 1) {
      await this.pass(1);
      if (this.hardware.phase === phase && this.readCondition("Ready")?.["status"] === "True") {
        return;
      }
    }
    throw new Error(`not ${phase}: ${JSON.stringify(this.hardware)}\n${this.lines.slice(-40).join("\n")}`);
  }

  async expectCd(commands: string, claimName: string | undefined): Promise<void> {
    await this.play(commands);
    await this.reach("Applied");
    await this.pass(3);
    expect([this.hardware.phase, this.hardware.cdDrive, this.pods]).toEqual(["Applied", { claimName }, []]);
  }
}

describe.each(Object.entries(SOURCES))("%s", (_, source) => {
  test("a new VM changes and ejects CDs without a restart, and retains one in a failover", async () => {
    const site = await Site.start(source);
    expect([site.drives, site.hardware.cdDrive]).toEqual([[true, true], {}]);
    await site.expectCd(insert("one"), "one");
    await site.expectCd(insert("two"), "two");
    await site.expectCd("kill node-a; wait 15", "two");
    await site.expectCd(insert(null), undefined);
    expect([site.drives, site.stopsCount]).toEqual([[true, true], 0]);
  });

  test("a VM from before the drive gets it only with a restart, and loses it with another", async () => {
    const site = await Site.start(source, false);
    await site.play(`${insert("one")}; wait 2; kill node-a; wait 15`);
    await site.reach("RestartRequired");
    expect([site.drives, site.hardware.cdDrive, site.pods]).toEqual([[false, false], undefined, []]);
    await site.expectCd('twinrun resize web {"restartAt":"NOW"}; wait 5', "one");
    expect([site.drives, site.stopsCount]).toEqual([[true, true], 1]);

    site.edit("ProtectedVM", { hardware: { cdDrive: { state: "Absent" } } });
    await site.reach("RestartRequired");
    expect([site.drives, site.hardware.cdDrive]).toEqual([[true, true], {}]);
    await site.play('twinrun resize web {"restartAt":"NOW"}; wait 5');
    await site.reach("Applied");
    expect([site.drives, site.hardware.cdDrive, site.stopsCount]).toEqual([[false, false], undefined, 2]);
  });
});

test("the pod mounts the claim read-only on its node, and the status waits for the engine", async () => {
  const site = await Site.start();
  site.podState = { waiting: { message: "no such image" } };
  await site.play(insert("two"));
  await site.pass(10);
  expect(site.hardware).toMatchObject({ phase: "Growing", message: expect.stringContaining("no such image") });
  expect(site.hardware.cdDrive).toEqual({});
  expect(site.pods).toMatchObject([
    { spec: { volumes: [{ persistentVolumeClaim: { claimName: "two", readOnly: true } }] } },
  ]);
  expect(JSON.stringify(readObject(site.pods[0], "spec", "affinity"))).toContain("node-b");
  expect(site.cluster.listPairs()[0]?.metadata.annotations?.["twinrun.dev/notes"]).not.toContain('"pod"');
});

test("a limit of ephemeral storage refuses a CD, whose copies would get both replicas evicted", async () => {
  const site = await Site.start();
  const labels = { "twinrun.dev/guest": site.cluster.listPairs()[0]?.spec.guest ?? "" };
  const spec = { containers: [{ name: "compute", resources: { limits: { "ephemeral-storage": "1Gi" } } }] };
  site.cluster.put({
    apiVersion: "v1",
    kind: "Pod",
    metadata: { namespace: "shop", name: "virt-launcher-web", labels },
    spec,
  });
  await site.play(insert("one"));
  await site.reach("Refused");
  expect([site.hardware.message, site.pods]).toEqual([expect.stringContaining("ephemeral-storage"), []]);
});

test("an evicted pod is replaced", async () => {
  const site = await Site.start();
  site.podState = { waiting: {} };
  await site.play(insert("one"));
  await site.pass(3);
  const { name = "", uid } = site.pods[0]?.metadata ?? {};
  site.cluster.setStatus("Pod", { namespace: "shop", name }, { reason: "Evicted" });
  await site.pass(5);
  expect(site.pods.map(({ metadata }) => [metadata.name, metadata.uid === uid])).toEqual([[name, false]]);
});

test.each<[string, string, ((site: Site) => unknown)?]>([
  ["missing", "there is no claim missing"],
  ["far", "import the ISO on node-a or node-b"],
  ["web-disk", "is a disk of this VM"],
  ["two", "has no disk.img", (site) => (site.podState = { waiting: { reason: "CrashLoopBackOff" } })],
  ["two", "has locked the tray", (site) => (site.agents.cdDrives.isLocked = true)],
])("claim %s leaves the CD in the drive: %s", async (claim, message, prepare = () => undefined) => {
  const site = await Site.start(SOURCES.adopted);
  await site.expectCd(insert("one"), "one");
  prepare(site);
  await site.play(insert(claim));
  await site.reach("Refused");
  expect(site.hardware).toMatchObject({ message: expect.stringContaining(message), cdDrive: { claimName: "one" } });
  await site.expectCd('twinrun resize web {"cancel":true}', "one");
});

test("a refused request withdraws the change that was waiting", async () => {
  const site = await Site.start();
  await site.expectCd(insert("one"), "one");
  site.agents.cdDrives.isLocked = true;
  await site.play(insert("two"));
  await site.reach("Refused");
  await site.play(`${insert("missing")}; wait 3`);
  site.agents.cdDrives.isLocked = false;
  await site.pass(5);
  expect(site.cluster.listPairs()[0]?.metadata.annotations?.["twinrun.dev/notes"]).toContain(
    `"claim":"${site.cluster.get("PersistentVolumeClaim", { namespace: "shop", name: "one" })?.metadata.uid ?? ""}"`,
  );
  expect(site.hardware).toMatchObject({ phase: "Refused", cdDrive: { claimName: "one" } });
});

test("the volume of a replica is no CD", async () => {
  const site = await Site.start();
  const { name = "", labels } = site.cluster.listKind("DataVolume")[0]?.metadata ?? {};
  site.cluster.patch("PersistentVolumeClaim", { namespace: "shop", name }, { metadata: { labels } }); // CDI copies them.
  await site.play(insert(name));
  await site.reach("Refused");
  expect([site.hardware.message, site.pods]).toEqual([expect.stringContaining("is the volume of a replica"), []]);
});

test("a CD outlasts its claim and a failover, and a new claim of that name replaces it", async () => {
  const site = await Site.start();
  const readInserted = (): unknown => site.cluster.listPairs()[0]?.status?.sides?.flatMap(({ cd }) => cd?.claim ?? []);
  await site.expectCd(insert("one"), "one");
  site.cluster.erase("PersistentVolumeClaim", { namespace: "shop", name: "one" });
  await site.play("kill node-a");
  for (let seconds = 0; seconds < 20; seconds += 1) {
    await site.pass(1);
    expect(site.hardware).toMatchObject({ phase: "Applied", cdDrive: { claimName: "one" } });
  }
  site.addClaim("one", "node-a");
  await site.expectCd("wait 1", "one");
  expect(readInserted()).toEqual([
    readText(site.cluster.get("PersistentVolumeClaim", { namespace: "shop", name: "one" }), "metadata", "uid"),
  ]);
});

test("a stopped VM has no pod, and gets its CD after the start", async () => {
  const site = await Site.start();
  site.edit("ProtectedVM", { runState: "Stopped" });
  await site.play(`wait 30; ${insert("one")}`);
  await site.pass(5);
  expect([site.hardware.phase, site.hardware.cdDrive, site.pods]).toEqual(["Applied", { claimName: "one" }, []]);
  site.edit("ProtectedVM", { runState: "Running" });
  await site.expectCd("wait 5", "one");
  expect(site.cluster.listPairs()[0]?.status?.sides?.flatMap(({ cd }) => cd?.claim ?? [])).toHaveLength(1);
});

test("under an agent of an earlier release, a change is never reported as done", async () => {
  const site = await Site.start();
  await site.expectCd(insert("one"), "one");
  site.agents.cdDrives.isReported = false;
  for (const claim of ["two", null]) {
    await site.play(insert(claim));
    await site.pass(10);
    expect(site.hardware).toMatchObject({
      phase: "Growing",
      message: expect.stringContaining("outdated"),
      cdDrive: { claimName: "one" },
    });
  }
});
