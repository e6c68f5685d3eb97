/** Resizes of template and adopted VMs, with a fault in every second of them. */
import { describe, expect, test } from "@jest/globals";
import type { HardwareSpec, HardwareStatus } from "../../src/api/hardware-spec.ts";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import { readHardware, type VmHardware } from "../../src/cluster/core/objects/vm-hardware.ts";
import { readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";

const GIB = 2 ** 30;
const SOURCES = { template: "apply web select=zone=red", adopted: `vm web stopped lan; ${protectVm}` };
const growth = { disks: [{ name: "system", size: "18Gi" }] };
const change = {
  cpus: 4,
  memory: "2048Mi",
  disks: [...growth.disks, { name: "data", size: "9Gi" }],
  interfaces: [{ name: "backup", network: "backup" }],
};
const original = { cpus: 1, memory: "1Gi", disks: [{ name: "system" }], nics: [{ name: "lan" }] };
const changed = {
  cpus: 4,
  memory: "2Gi",
  disks: [{ name: "system" }, { name: "data" }],
  nics: [{ name: "lan" }, { name: "backup" }],
};

const readStatus = ({ cluster }: PresetScenario): Partial<HardwareStatus> =>
  readObject(cluster.listKind("ProtectedVM")[0], "status", "hardware");
const listUids = ({ cluster }: PresetScenario, kind: string): unknown[] =>
  cluster.listKind(kind).map(({ metadata }) => metadata.uid);
const listReplicas = ({ cluster }: PresetScenario): readonly VmHardware[] =>
  cluster.listKind("VirtualMachineInstance").map(({ spec }) => readHardware({ template: { spec } }));
const listRequests = ({ cluster }: PresetScenario): readonly unknown[] =>
  cluster.listKind("PersistentVolumeClaim").map(({ spec }) => readText(spec, "resources", "requests", "storage"));
const countStops = ({ cluster }: PresetScenario): unknown =>
  readObject(cluster.listKind("GuestPair")[0], "spec", "power")["cycle"] ?? 0;

/** Runs until the VM is in this phase, and protected unless it is rolling back. Returns the seconds that took. */
async function reach(scenario: PresetScenario, phase: HardwareStatus["phase"]): Promise<number> {
  for (let seconds = 1; seconds < 150; seconds += 1) {
    await scenario.play("wait 1");
    const isReady = phase === "RollingBack" || scenario.readCondition("Ready")?.["status"] === "True";
    if (readStatus(scenario).phase === phase && isReady) {
      return seconds;
    }
  }
  throw new Error(`not ${phase}: ${JSON.stringify(readStatus(scenario))}\n${scenario.lines.slice(-30).join("\n")}`);
}

async function start(source: string): Promise<PresetScenario> {
  const scenario = new PresetScenario();
  await scenario.play(`node node-a zone=red; node node-b zone=red; ${source}`);
  await reach(scenario, "Applied");
  return scenario;
}

function resizeNow(scenario: PresetScenario, hardware: HardwareSpec): void {
  scenario.edit("ProtectedVM", { hardware: { ...hardware, restartAt: scenario.cluster.iso() } });
}

describe.each(Object.entries(SOURCES))("%s", (_, source) => {
  test.each([
    "crash-always",
    "agent node-a off; wait 3; agent node-a on",
    "agent node-b off; wait 3; agent node-b on",
    "power node-a off; wait 8; power node-a on",
  ])(
    "[resize-faults] one restart and no lost volume, with this at each step: %s",
    async (fault) => {
      const baseline = await start(source);
      resizeNow(baseline, change);
      const steps = fault === "crash-always" ? 1 : await reach(baseline, "Applied");
      for (let step = 0; step < steps; step += 1) {
        const scenario = await start(source);
        const listKept = (): unknown[] =>
          ["PersistentVolumeClaim", "GuestPair"].flatMap((kind) => listUids(scenario, kind));
        const before = listKept();
        resizeNow(scenario, change);
        await scenario.play(`wait ${step}; ${fault}; wait 2`);
        await reach(scenario, "Applied");
        expect({ step, stops: countStops(scenario), replicas: listReplicas(scenario) }).toMatchObject({
          step,
          stops: 1,
          replicas: [changed, changed],
        });
        expect(readStatus(scenario).disks?.[0]?.bytes).toBe(18 * GIB);
        expect(listKept()).toEqual(expect.arrayContaining(before));
      }
    },
    120_000,
  );

  test("a change waits for the user's restart: a failover and a missed time apply nothing", async () => {
    const scenario = await start(source);
    scenario.edit("ProtectedVM", { hardware: { ...change, restartAt: "2026-11-27T10:00:00Z" } });
    await scenario.play("wait 8; kill node-a; wait 3");
    await reach(scenario, "RestartRequired");
    expect(listReplicas(scenario)).toMatchObject([original, original]);
    await scenario.play("annotate web twinrun.dev/restart true");
    await reach(scenario, "Applied");
    expect(listReplicas(scenario)).toMatchObject([changed, changed]);
    expect(countStops(scenario)).toBe(1);
  });

  test("a stopped VM takes a change and stays stopped; a detached disk keeps its claims", async () => {
    const scenario = await start(source);
    resizeNow(scenario, change);
    await reach(scenario, "Applied");
    scenario.edit("ProtectedVM", { runState: "Stopped" });
    await scenario.play("wait 10");
    scenario.edit("ProtectedVM", { hardware: null });
    await scenario.play("wait 10; skip 600; wait 2");
    expect([readStatus(scenario), listReplicas(scenario)]).toMatchObject([{ phase: "Applied", cpus: 1 }, []]);
    scenario.edit("ProtectedVM", { runState: "Running" });
    await reach(scenario, "Applied");
    await scenario.play("wait 3");
    expect(listReplicas(scenario)).toMatchObject([original, original]);
    expect(listRequests(scenario)).toHaveLength(4);
  });

  test("if only the standby exceeds the quota, the VM is rolled back, once", async () => {
    const scenario = await start(`${source}; crash-always`);
    scenario.cluster.overQuota = `shop/${scenario.cluster.listPairs()[0]?.spec.sides[1]?.vmi.name ?? ""}`;
    resizeNow(scenario, change);
    await reach(scenario, "RollingBack");
    scenario.cluster.overQuota = undefined;
    await reach(scenario, "RolledBack");
    await scenario.play("wait 10");
    expect(listReplicas(scenario)).toMatchObject([original, original]);
    expect([countStops(scenario), readStatus(scenario).message]).toEqual([
      2,
      expect.stringContaining("exceeded quota"),
    ]);
    resizeNow(scenario, change);
    await reach(scenario, "Applied");
    expect(listReplicas(scenario)).toMatchObject([changed, changed]);
  });
});

test.each<[HardwareSpec, string, string]>([
  [{ memory: "1Ti" }, "node-a", ""],
  [{ instancetype: "u1.large" }, "instancetype", ""],
  [{ disks: [{ name: "data" }] }, "data", ""],
  [{ disks: [{ name: "system", state: "Absent" }] }, "disks", ""],
  [{ interfaces: [{ name: "wan", network: "wan" }] }, "shop/wan", ""],
  [{ disks: [{ name: "data", size: "1Gi" }] }, "quota", "refuse PersistentVolumeClaim quota"],
  [growth, "unexpandable", "refuse patch-PersistentVolumeClaim unexpandable"],
])("%j is refused without a restart, and failovers still work", async (hardware, named, setUp) => {
  const scenario = await start(SOURCES.adopted);
  scenario.cluster.findAttachment = (key) =>
    key === "shop/lan" ? { spec: { config: '{"type":"bridge"}' } } : undefined;
  resizeNow(scenario, hardware);
  await scenario.play(`${setUp}; wait 3; kill node-a; wait 3`);
  await reach(scenario, "Refused");
  expect([countStops(scenario), readStatus(scenario).message]).toEqual([0, expect.stringContaining(named)]);
});

test("no claim grows if the other one cannot", async () => {
  const scenario = await start(SOURCES.adopted);
  const before = listRequests(scenario);
  resizeNow(scenario, growth);
  await scenario.play("refuse patch-PersistentVolumeClaim-web-disk quota");
  await reach(scenario, "Refused");
  expect([listRequests(scenario), readStatus(scenario).message]).toEqual([before, expect.stringContaining("quota")]);
});

test.each([
  [1, 19_505],
  [0.97, 19_505],
  [0.93, 20_480],
])("with %d of a claim usable, it grows to %i MiB, in which KubeVirt does not enlarge the disk", async (share, mib) => {
  const scenario = await start(SOURCES.adopted);
  scenario.cluster.storage.usableShare = share;
  scenario.edit("ProtectedVM", { hardware: growth });
  await scenario.play("crash-always; wait 20");
  expect(listRequests(scenario)).toEqual([`${mib}Mi`, `${mib}Mi`]);
  expect(readStatus(scenario)).toMatchObject({ phase: "Applied", disks: [{ bytes: 18 * GIB }] });
});

test.each([
  [1, 19_353],
  [0.93, 18_432],
])(
  "expanding the VM's own claim, of which %d is usable, grows the other one, and the disk to %i MiB",
  async (share, mib) => {
    const scenario = await start(SOURCES.adopted);
    scenario.cluster.storage.usableShare = share;
    const spec = { resources: { requests: { storage: "20Gi" } } };
    scenario.cluster.patch("PersistentVolumeClaim", { namespace: "shop", name: "web-disk" }, { spec });
    await scenario.play("crash-always; wait 10");
    expect(listRequests(scenario)).toEqual(["20Gi", "20480Mi"]);
    expect(readStatus(scenario)).toMatchObject({ phase: "Applied", disks: [{ bytes: mib * 2 ** 20 }] });
  },
);

// Release 0.3.0 noted the reduced size for every expansion. The copy of a 22G claim is smaller by a fraction of a MiB.
test.each([1, 0.93])("a reduced size is final after KubeVirt has enlarged the image (%d usable)", async (share) => {
  const scenario = await start(SOURCES.adopted);
  const { storage } = scenario.cluster;
  storage.usableShare = 0.93;
  const spec = { resources: { requests: { storage: "22G" } } };
  scenario.cluster.patch("PersistentVolumeClaim", { namespace: "shop", name: "web-disk" }, { spec });
  await scenario.play("wait 10");
  storage.usableShare = share;
  storage.enlargeImages(19 * GIB);
  for (let seconds = 0; seconds < 6; seconds += 1) {
    await scenario.play("wait 1");
    expect(readStatus(scenario)).toMatchObject({ phase: "Applied", disks: [{ bytes: 19 * GIB }] });
  }
});

describe.each(["", "kill node-a; wait 12"])("a size that the storage cannot provide (%s)", (failover) => {
  async function mistype(): Promise<PresetScenario> {
    const scenario = await start(SOURCES.adopted);
    scenario.cluster.storage.claimBytesMax = 100 * GIB;
    await scenario.play(failover);
    scenario.edit("ProtectedVM", { hardware: { disks: [{ name: "system", size: "2000Gi" }] } });
    await scenario.play("wait 3");
    expect(listRequests(scenario)).toContain("2167196Mi");
    return scenario;
  }

  test("can be lowered", async () => {
    const scenario = await mistype();
    scenario.edit("ProtectedVM", { hardware: growth });
    await scenario.play("wait 10");
    expect(listRequests(scenario)).toEqual(["19505Mi", "19505Mi"]);
    expect(readStatus(scenario)).toMatchObject({ phase: "Applied", disks: [{ bytes: 18 * GIB }] });
  });

  test("can be cancelled", async () => {
    const scenario = await mistype();
    scenario.edit("ProtectedVM", { hardware: null });
    await scenario.play("wait 10");
    expect(listRequests(scenario)).toEqual(expect.arrayContaining(["10241Mi"]));
    expect(readStatus(scenario)).toMatchObject({ phase: "Applied", disks: [{ bytes: 9 * GIB }] });
  });
});

test("a user's expansion of the VM's own claim can be lowered", async () => {
  const scenario = await start(SOURCES.adopted);
  scenario.cluster.storage.claimBytesMax = 100 * GIB;
  for (const storage of ["2000Gi", "20Gi"]) {
    const spec = { resources: { requests: { storage } } };
    scenario.cluster.patch("PersistentVolumeClaim", { namespace: "shop", name: "web-disk" }, { spec });
    await scenario.play("wait 8");
  }
  expect(listRequests(scenario)).toEqual(["20Gi", "20480Mi"]);
  expect(readStatus(scenario)).toMatchObject({ phase: "Applied", disks: [{ bytes: 19_353 * 2 ** 20 }] });
});

test("no claim is expanded under a QEMU of an earlier release", async () => {
  const scenario = await start(SOURCES.template);
  scenario.cluster.storage.reportsSizes = false;
  resizeNow(scenario, growth);
  await scenario.play("wait 10");
  expect([readStatus(scenario).phase, ...listRequests(scenario)]).toEqual(["Growing", "10Gi", "10Gi"]);
});

test("a VM that was protected live keeps its identity, and its new hardware when protection ends", async () => {
  const scenario = await start(`vm web lan; wait 3; ${protectVm}`);
  const listIdentities = (): readonly unknown[] =>
    scenario.cluster
      .listKind("VirtualMachineInstance")
      .map(({ spec }) => [
        readObjects(spec, "domain", "devices", "interfaces")[0],
        readObject(spec, "domain", "firmware"),
      ]);
  const before = listIdentities();
  resizeNow(scenario, change);
  await reach(scenario, "Applied");
  expect(listIdentities()).toEqual(before);
  expect(JSON.stringify(scenario.cluster.listKind("VirtualMachineInstance"))).not.toContain(
    vmiAnnotations.runningMachine,
  );
  await scenario.play("delete web; wait 30");
  expect(readHardware(scenario.readVmSpec())).toMatchObject(changed);
  expect(scenario.readVmSpec()["runStrategy"]).toBe("Always");
  expect(JSON.stringify(scenario.cluster.listKind("VirtualMachine"))).not.toMatch(/twinrun|startStrategy/);
  expect(scenario.names()).toContain("PersistentVolumeClaim shop/web-data");
});

test.each(["template", "adopted", "adopted on KubeVirt 1.5"])("another instance type: %s", async (source) => {
  const scenario = await PresetScenario[source === "template" ? "withTemplate" : "withVm"]("u1.medium", "windows.2k19");
  scenario.cluster.presets.isOld = source.endsWith("1.5");
  await scenario.play(source === "template" ? "" : protectVm);
  await reach(scenario, "Applied");
  resizeNow(scenario, { instancetype: "u1.lage" });
  await reach(scenario, "Refused");
  resizeNow(scenario, { instancetype: "u1.large" });
  await reach(scenario, "Applied");
  const large = { cpus: 2, memory: "8Gi" };
  expect(listReplicas(scenario)).toMatchObject([large, large]);
  expect([countStops(scenario), readStatus(scenario).instancetype]).toEqual([1, "u1.large"]);
});

test("a detached disk is attached again only on the node that has its data", async () => {
  const scenario = await start(SOURCES.template);
  const [owner, peer] = scenario.cluster.listPairs()[0]?.spec.sides.map(({ node }) => node) ?? [];
  const disks = [{ name: "data", size: "9Gi" }];
  for (const hardware of [{ disks }, { disks: [] }]) {
    resizeNow(scenario, hardware);
    await reach(scenario, "Applied");
  }
  await scenario.play(`annotate web twinrun.dev/switchover-to ${String(peer)}; wait 20`);
  resizeNow(scenario, { disks });
  await reach(scenario, "Refused");
  await scenario.play(`annotate web twinrun.dev/switchover-to ${String(owner)}`);
  await reach(scenario, "Applied");
  expect(readStatus(scenario).disks).toMatchObject(changed.disks);
});

test("a lost owner can be overridden during a rollback", async () => {
  const scenario = await start(SOURCES.template);
  const [owner, peer] = scenario.cluster.listPairs()[0]?.spec.sides.map(({ node }) => node) ?? [];
  scenario.cluster.overQuota = "shop/";
  resizeNow(scenario, { cpus: 4 });
  await scenario.play(`wait 55; mute ${String(owner)}`);
  await reach(scenario, "RollingBack");
  scenario.cluster.overQuota = undefined;
  await scenario.play(`power ${String(owner)} off; wait 100; force web ${String(peer)} certain; wait 20`);
  expect([readStatus(scenario), scenario.readCondition("Running")]).toMatchObject([{ cpus: 1 }, { status: "True" }]);
});

test("the engines keep the grown size without the override, for a replica that has to catch up", async () => {
  const scenario = await start(SOURCES.template);
  scenario.edit("ProtectedVM", { hardware: growth });
  await reach(scenario, "Applied");
  scenario.edit("ProtectedVM", { hardware: null });
  await scenario.play("wait 3");
  expect(scenario.cluster.listPairs()[0]?.spec.diskSizes).toEqual([{ id: "system", bytes: 18 * GIB }]);
});

test.each([
  ["as the guest's", { cpu: { cores: 1 }, memory: { guest: "1Gi" } }, change],
  [
    "as requests",
    { memory: null, resources: { requests: { cpu: "500m", memory: "1Gi" } } },
    { cpus: 4, memory: "2Gi" },
  ],
])("a manifest with the size %s does not undo a resize when it is applied again", async (_, domain, hardware) => {
  const scenario = new PresetScenario();
  await scenario.play("node node-a zone=red; node node-b zone=red; vm web stopped lan");
  scenario.edit("VirtualMachine", { template: { spec: { domain } } });
  const { template } = scenario.readVmSpec();
  await scenario.play(`${protectVm}; wait 20`);
  resizeNow(scenario, hardware);
  await reach(scenario, "Applied");
  const readState = (): unknown[] => [
    scenario.readVmSpec(),
    readStatus(scenario),
    ...["VirtualMachineInstance", "PersistentVolumeClaim"].map((kind) => listUids(scenario, kind)),
  ];
  const resized = readState();
  scenario.edit("VirtualMachine", { template });
  await scenario.play("wait 5");
  expect(readState()).toEqual(resized);
});
