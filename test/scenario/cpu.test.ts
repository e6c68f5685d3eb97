/** The CPU of a protected VM, from its first start through replacements and restarts. */
import { expect, test } from "@jest/globals";
import { parsePinnedCpu } from "../../src/api/pinned-cpu.ts";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import { type Json, readObject, readText } from "../../src/lib/json-merge.ts";
import { encodeCpuLabels, labelCpu, servers } from "../fixtures/cluster/server-cpus.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";

type Labels = Readonly<Record<string, string>>;
const [granite, cascadelake, skylake] = [servers.granite, servers.cascadelake, servers.skylake].map((each) =>
  labelCpu(each),
) as [Labels, Labels, Labels];

function setCpuLabels({ cluster }: PresetScenario, name: string, labels: Labels): void {
  const present = Object.keys(
    cluster.listKind("Node").find(({ metadata }) => metadata.name === name)?.metadata.labels ?? {},
  );
  const removed = present
    .filter((key) => /^(cpu-(model|feature|vendor)|host-model)/.test(key))
    .map((key) => [key, null] as const);
  cluster.patch(
    "Node",
    { namespace: "", name },
    { metadata: { labels: { ...Object.fromEntries(removed), ...labels } } },
  );
}

/** The nodes are node-a, node-b and so on. The VM `web` is stopped, and not protected yet. */
async function prepare(nodes: readonly Labels[], cpu: Json = {}): Promise<PresetScenario> {
  const scenario = new PresetScenario();
  for (const [index, labels] of nodes.entries()) {
    const name = `node-${"abcd".charAt(index)}`;
    await scenario.addLargeNode(name);
    setCpuLabels(scenario, name, labels);
  }
  await scenario.play("vm web stopped lan");
  scenario.edit("VirtualMachine", { runStrategy: "Manual", template: { spec: { domain: { cpu } } } });
  return scenario;
}

/** The model in the spec of the replicas, and the CPU that the hook gives them, which must be the same for both. */
function readCpu(scenario: PresetScenario): Json {
  expect(scenario.readCondition("Ready")).toMatchObject({ reason: "Protected" });
  // The VMI of a lost node stays until that node returns.
  const names = scenario.cluster.listPairs().flatMap(({ spec }) => spec.sides.map(({ vmi }) => vmi.name));
  const replicas = scenario.cluster
    .listKind("VirtualMachineInstance")
    .filter(({ metadata }) => names.includes(metadata.name));
  const [first = {}, second] = replicas.map(({ metadata, spec }) => ({
    requested: readText(spec, "domain", "cpu", "model"),
    ...parsePinnedCpu(metadata.annotations?.[vmiAnnotations.cpu]),
  }));
  expect(second).toEqual(first);
  return first;
}

const readStatus = ({ cluster }: PresetScenario): Json =>
  readObject(cluster.listKind("ProtectedVM")[0], "status", "cpu");
const restart = "shutdown node-a; wait 10; annotate web twinrun.dev/start true; wait 30";

test("equal servers keep a host model that KubeVirt lists as unusable", async () => {
  const labels = encodeCpuLabels({
    "host-model-cpu": ["GraniteRapids"],
    "cpu-model": ["Haswell", "Denverton-v3", "Icelake-Server-v7", "SapphireRapids", "Snowridge-v4"],
  });
  const scenario = await prepare([labels, labels]);
  await scenario.play(`${protectVm}; wait 30`);
  expect(readCpu(scenario)).toEqual({ model: "GraniteRapids", enabled: [], disabled: [] });
  expect(readStatus(scenario)).toEqual({ model: "GraniteRapids" });
});

test("host-passthrough keeps nested VMs and mitigations, reports what it loses, and is given back unchanged", async () => {
  const scenario = await prepare([granite, cascadelake], { model: "host-passthrough" });
  const before = scenario.readVmSpec();
  await scenario.play(`${protectVm}; wait 30`);
  expect(readCpu(scenario)).toMatchObject({
    model: "Cascadelake-Server",
    enabled: expect.arrayContaining(["vmx", "md-clear"]),
    disabled: ["amx-tile", "gfni", "hle", "rtm", "vaes"],
  });
  expect(readStatus(scenario)).toEqual({
    model: "Cascadelake-Server",
    lostModel: "GraniteRapids",
    lostFeatures: ["amx-tile", "gfni", "vaes"],
  });
  await scenario.play("delete web; wait 30");
  expect(scenario.readVmSpec()).toEqual(before);
});

test("a replacement skips a node that lacks features, and the next start uses those of the new pair", async () => {
  const withoutTsx = labelCpu({
    ...servers.cascadelake,
    own: servers.cascadelake.own.filter((name) => !["hle", "rtm"].includes(name)),
  });
  const scenario = await prepare([granite, withoutTsx, skylake, granite]);
  await scenario.play(`${protectVm}; wait 30`);
  const first = readCpu(scenario);
  await scenario.play("power node-b off; wait 10; skip 600; wait 60");
  expect(readText(scenario.cluster.listKind("ProtectedVM")[0], "status", "standby", "node")).toBe("node-d");
  expect(readCpu(scenario)).toEqual(first);
  await scenario.play(restart);
  expect(readCpu(scenario)).toMatchObject({ model: "GraniteRapids", disabled: [] });
  expect(readStatus(scenario)).toEqual({ model: "GraniteRapids" });
});

test("a VM with the named model of an earlier release keeps it until its next start", async () => {
  // Without a host model the operator stores a named model and writes it into the VirtualMachine, as earlier releases always did.
  const named = encodeCpuLabels({ "cpu-model": servers.granite.usable });
  const scenario = await prepare([named, named]);
  await scenario.play(`${protectVm}; wait 30`);
  ["node-a", "node-b"].forEach((name) => setCpuLabels(scenario, name, granite));
  await scenario.play("kill node-b; wait 30");
  expect(readCpu(scenario)).toEqual({ requested: "Icelake-Server-noTSX" });
  await scenario.play(restart);
  expect(readCpu(scenario)).toMatchObject({ requested: undefined, model: "GraniteRapids" });
});

test.each([
  { model: "host-passthrough", expected: { requested: "host-passthrough", model: "GraniteRapids" } },
  { model: "Westmere", expected: { requested: "Westmere" } },
])("an instance type's model $model counts, also after a restart", async ({ model, expected }) => {
  const scenario = await PresetScenario.withVm("custom", "alpine");
  ["node-a", "node-b"].forEach((name) => setCpuLabels(scenario, name, granite));
  scenario.cluster.presets.specs.set("custom", { cpu: { guest: 1, model }, memory: { guest: "2Gi" } });
  await scenario.play(`${protectVm}; wait 30`);
  expect(readCpu(scenario)).toMatchObject(expected);
  await scenario.play(restart);
  expect(readCpu(scenario)).toMatchObject(expected);
  expect(scenario.readVmSpec()).toHaveProperty("instancetype");
});

test("KubeVirt's default model applies to a VM that names none, and a new default from its next start", async () => {
  const scenario = await prepare([granite, granite]);
  const setDefault = (cpuModel: string | undefined): void => {
    const metadata = { namespace: "kubevirt", name: "kubevirt" };
    scenario.cluster.put({
      apiVersion: "kubevirt.io/v1",
      kind: "KubeVirt",
      metadata,
      spec: { configuration: { cpuModel } },
    });
  };
  setDefault("Westmere");
  await scenario.play(`${protectVm}; wait 30`);
  expect(readCpu(scenario)).toEqual({ requested: "Westmere" });
  setDefault(undefined);
  await scenario.play("kill node-b; wait 30");
  expect(readCpu(scenario)).toEqual({ requested: "Westmere" });
  await scenario.play(restart);
  expect(readCpu(scenario)).toMatchObject({ requested: undefined, model: "GraniteRapids" });
});
