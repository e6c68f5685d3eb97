/** Protection of VMs with an instance type or a preference. */
import { expect, test } from "@jest/globals";
import { listGuestBlockers } from "../../src/api/guest-blockers.ts";
import { expandSpec, pinPresets } from "../../src/cluster/core/objects/spec-expansion.ts";
import { requestExpansion } from "../../src/cluster/informers/spec-expander.ts";
import { type Json, mergeJson, readObject, readText } from "../../src/lib/json-merge.ts";
import { commonInstancetypes, commonPreferences } from "../lab/kubernetes/kubevirt/common-presets.ts";
import { SimulatedPresets } from "./presets.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";
import { parseNotes } from "../../src/cluster/core/objects/guest-notes.ts";

const windows = {
  memory: { guest: "4Gi" },
  features: { smm: {}, hyperv: { synic: {} } },
  firmware: { bootloader: { efi: { secureBoot: true } } },
  devices: { inputs: [{ type: "tablet" }], interfaces: [{ model: "e1000e" }] },
};

function expectProtected(scenario: PresetScenario, domain: Json): void {
  expect(scenario.readCondition("Ready")).toMatchObject({ reason: "Protected" });
  // KubeVirt adds the empty map to every VMI.
  const [first, second] = scenario.cluster
    .listKind("VirtualMachineInstance")
    .map(({ spec }) => ({ resources: {}, ...readObject(spec, "domain") }));
  expect(first).toEqual(second);
  expect(first).toMatchObject(domain);
}

test.each(["Always", "Manual"])(
  "[instance-type-adopted] a VM with runStrategy %s retains its references, and is given back unchanged",
  async (runStrategy) => {
    const scenario = await PresetScenario.withVm("u1.medium", "windows.2k19", { runStrategy });
    const before = scenario.readVmSpec();
    await scenario.play(`wait 3; ${protectVm}; wait 30`);
    expectProtected(scenario, windows);
    expect(scenario.readVmSpec()).toMatchObject({
      instancetype: before["instancetype"],
      preference: before["preference"],
    });
    const logged = scenario.lines.length;
    await scenario.play("wait 20");
    expect(scenario.lines.slice(logged)).toEqual([]);
    await scenario.play("delete web; wait 30");
    expect(scenario.cluster.listKind("ProtectedVM")).toEqual([]);
    expect(scenario.readVmSpec()).toEqual(before);
  },
);

test("a manifest that is applied again leaves both replicas running", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "windows.2k22");
  const manifest = scenario.readVmSpec();
  await scenario.play(`${protectVm}; wait 20`);
  const listUids = (): unknown =>
    scenario.cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.uid);
  const uids = listUids();
  scenario.edit("VirtualMachine", manifest);
  await scenario.play("wait 5");
  expect(listUids()).toEqual(uids);
  await scenario.play("kill node-a; wait 15");
  expectProtected(scenario, windows);
});

test("the operator does not change back a manifest that has its MAC addresses", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "windows.2k22", { runStrategy: "Always" });
  const interfaces = [{ name: "lan", bridge: {}, macAddress: "02:00:00:00:00:01" }];
  scenario.edit("VirtualMachine", { template: { spec: { domain: { devices: { interfaces } } } } });
  const manifest = scenario.readVmSpec();
  await scenario.play(`${protectVm}; annotate web twinrun.dev/allow-restart true; wait 30`);
  scenario.edit("VirtualMachine", manifest);
  await scenario.play("wait 20");
  expect(mergeJson(scenario.readVmSpec(), manifest)).toEqual(scenario.readVmSpec());
  expectProtected(scenario, windows);
});

test.each([
  { when: "sets a node selector", spec: { nodeSelector: { zone: "red" } }, isOld: false },
  { when: "allows memory hotplug", spec: { memory: { maxGuest: "16Gi" } }, isOld: false },
  { when: "passes the CPU through", spec: { cpu: { model: "host-passthrough" } }, isOld: false },
  { when: "is on KubeVirt 1.5", spec: {}, isOld: true },
])("an instance type that $when is written out until the VM is given back", async ({ spec, isOld }) => {
  const scenario = await PresetScenario.withVm("custom", "windows.2k19");
  const { presets } = scenario.cluster;
  presets.specs.set("custom", mergeJson(presets.specs.get("u1.medium") ?? {}, spec));
  presets.isOld = isOld;
  const before = scenario.readVmSpec();
  await scenario.play(`${protectVm}; wait 20`);
  expectProtected(scenario, windows);
  expect(scenario.readVmSpec()).not.toHaveProperty("instancetype");
  await scenario.play("delete web; wait 20");
  expect(scenario.readVmSpec()).toEqual(before);
});

test("a template's next replica is the same after its instance type has changed, and without KubeVirt's API", async () => {
  const scenario = await PresetScenario.withTemplate("u1.medium", "windows.2k22");
  await scenario.play("wait 15");
  scenario.cluster.presets.specs.set("u1.medium", { cpu: { guest: 2 }, memory: { guest: "8Gi" } });
  await scenario.play("operator off; operator on; kill node-a; wait 15");
  expectProtected(scenario, windows);
  scenario.cluster.presets.isAvailable = false;
  await scenario.play("operator off; operator on; kill node-b; wait 15");
  expectProtected(scenario, windows);
});

test("a VM stays untouched until its instance type exists and can be protected", async () => {
  const scenario = await PresetScenario.withVm("custom", "alpine");
  const size = { cpu: { guest: 1 }, memory: { guest: "2Gi" } };
  const before = scenario.readVmSpec();
  const refusal = (text: string): Json => ({ reason: "NotProtectable", message: expect.stringContaining(text) });
  await scenario.play(`${protectVm}; wait 2`);
  expect(scenario.readCondition("Stalled")).toMatchObject(refusal("custom"));
  scenario.cluster.presets.specs.set("custom", { ...size, gpus: [{ name: "gpu" }] });
  await scenario.play("wait 16");
  expect(scenario.readCondition("Stalled")).toMatchObject(refusal("gpus"));
  expect(scenario.readVmSpec()).toEqual(before);
  scenario.cluster.presets.specs.set("custom", size);
  await scenario.play("wait 30");
  expectProtected(scenario, { memory: size.memory });
});

test("the vault gets a manifest that needs no presets", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "windows.2k22");
  await scenario.play(`policy hourly objective=3600; ${protectVm} policy=hourly; wait 20`);
  const manifest: unknown = JSON.parse(
    readText(scenario.cluster.listPairs()[0], "spec", "recovery", "guest", "manifest") ?? "",
  );
  expect(readObject(manifest, "spec", "template", "spec", "domain")).toMatchObject(windows);
});

test("re-enlightenment is refused on nodes without a TSC frequency", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "windows.2k22");
  await scenario.play(`label node-b cpu-timer.node.kubevirt.io/tsc-frequency; ${protectVm}; wait 2`);
  expect(scenario.readCondition("Stalled")).toMatchObject({
    message: expect.stringContaining("hyperv.reenlightenment"),
  });
});

test("a deleted standby loses its pod long before the grace period of Windows is over", async () => {
  const scenario = await PresetScenario.withVm("u1.medium", "windows.2k22");
  const countPods = (): readonly number[] =>
    scenario.cluster
      .listPairs()
      .flatMap((pair) => Object.values(parseNotes(pair)?.launcherPods ?? {}))
      .map(({ length }) => length);
  await scenario.play(`${protectVm}; wait 20; grace 3600; delete-vmi second/web; wait 30`);
  expect(countPods()).toEqual([1, 1]);
  await scenario.play("wait 6");
  expect(countPods()).toEqual([1, 0]);
  await scenario.play("wait 19");
  expectProtected(scenario, windows);
});

test("a revision counts only while the VM names its preset", () => {
  const ref = (name: string): Json => ({ name, controllerRevisionRef: { name: `web-${name}-1` } });
  const spec = { instancetype: { name: "u1.large" }, preference: { name: "alpine" } };
  expect(pinPresets(spec, { instancetypeRef: ref("u1.medium"), preferenceRef: ref("alpine") })).toEqual(
    mergeJson(spec, { preference: { revisionName: "web-alpine-1" } }),
  );
});

test("a VM without a network gets masquerade, and not the bridge of KubeVirt's expansion", async () => {
  const spec = { preference: { name: "windows.11" }, template: { spec: { domain: { devices: {} } } } };
  const result = await requestExpansion(new SimulatedPresets().expand, "shop", spec);
  const instance = readObject(
    expandSpec(spec, "expansion" in result ? result.expansion : undefined),
    "template",
    "spec",
  );
  expect(instance).toHaveProperty("domain.devices.interfaces", [{ name: "default", masquerade: {}, model: "e1000e" }]);
  expect(listGuestBlockers(instance).map(({ severity }) => severity)).toEqual(["limited"]);
});

test.each([
  ...[...commonInstancetypes.keys()].map((name) => [name, "linux"]),
  ...[...commonPreferences.keys()].map((name) => ["u1.2xlarge", name]),
])("[common-presets] %s with %s is protected, unless it has another architecture", async (instancetype, preference) => {
  const scenario = await PresetScenario.withVm(instancetype, preference);
  await scenario.play(`${protectVm}; wait 14`);
  const architecture = /arm64|s390x/.exec(preference)?.[0];
  if (architecture === undefined) {
    expectProtected(scenario, {
      memory: { guest: readText(commonInstancetypes.get(instancetype), "memory", "guest") },
    });
    expect(scenario.readVmSpec()).toHaveProperty("instancetype.name", instancetype);
  } else {
    expect(scenario.readCondition("Stalled")).toMatchObject({
      reason: "NotProtectable",
      message: expect.stringContaining(architecture),
    });
  }
});
