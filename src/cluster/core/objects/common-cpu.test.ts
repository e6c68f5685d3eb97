import { describe, expect, test } from "@jest/globals";
import {
  buildLabelledNode,
  encodeCpuLabels,
  KUBEVIRT_VERSIONS,
  labelCpu,
  type ServerCpu,
  servers,
} from "../../../../test/fixtures/cluster/server-cpus.ts";
import { assert } from "../../../lib/assert.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { canHostStandby, chooseMachine, type MachineModel, supportsMachine } from "./common-machine.ts";

type Labels = Readonly<Record<string, string>>;
const { skylake, cascadelake, granite, rome, genoa } = servers;

function choose(first: Labels, second: Labels, cpu: Json = {}): MachineModel {
  const nodes = [buildLabelledNode("node-a", first), buildLabelledNode("node-b", second)] as const;
  const choice = chooseMachine({ domain: { cpu } }, ...nodes);
  assert(choice.tag === "chosen", "the nodes have a CPU in common");
  expect(nodes.map((node) => supportsMachine(node, choice.machine))).toEqual([true, true]);
  return choice.machine;
}

function findRefusal(first: Labels, second: Labels, cpu: Json = {}): string | undefined {
  const choice = chooseMachine(
    { domain: { cpu } },
    buildLabelledNode("node-a", first),
    buildLabelledNode("node-b", second),
  );
  return choice.tag === "none" ? choice.message : undefined;
}

describe.each(KUBEVIRT_VERSIONS)("with the labels of KubeVirt %s", (version) => {
  const on = (first: ServerCpu, second: ServerCpu, cpu?: Json): MachineModel =>
    choose(labelCpu(first, version), labelCpu(second, version), cpu);
  const refusalOn = (first: ServerCpu, second: ServerCpu, cpu: Json): string | undefined =>
    findRefusal(labelCpu(first, version), labelCpu(second, version), cpu);
  const listMigratable = ({ own, extra }: ServerCpu): readonly string[] =>
    [...own, ...extra].filter((name) => name !== "invtsc").sort();

  describe.each([undefined, "host-model", "host-passthrough"])("the model %s", (model) => {
    test.each(Object.values(servers))("is the whole $hostModel on equal servers, but for invtsc", (server) => {
      expect(on(server, server, { model })).toEqual({
        hostModel: server.hostModel,
        cpuFeatures: listMigratable(server),
        disabledCpuFeatures: [],
        lostCpuFeatures: [],
      });
    });

    test.each([
      { older: skylake, newer: granite, onlyOlder: ["mpx"], onlyNewer: ["amx-tile", "avx512vnni", "gfni", "vaes"] },
      { older: cascadelake, newer: granite, onlyOlder: ["hle", "rtm"], onlyNewer: ["amx-tile", "gfni", "vaes"] },
      { older: rome, newer: genoa, onlyOlder: [], onlyNewer: ["avx512f", "vaes"] },
    ])("is $older.hostModel beside $newer.hostModel, in either order", ({ older, newer, onlyOlder, onlyNewer }) => {
      const common = {
        hostModel: older.hostModel,
        cpuFeatures: listMigratable(older).filter((name) => !onlyOlder.includes(name)),
        disabledCpuFeatures: [...onlyOlder, ...onlyNewer].sort(),
      };
      expect(on(older, newer, { model })).toEqual({ ...common, lostCpuFeatures: onlyOlder });
      expect(on(newer, older, { model })).toEqual({
        ...common,
        lostCpuModel: newer.hostModel,
        lostCpuFeatures: onlyNewer,
      });
    });
  });

  test.each([undefined, "host-passthrough", "Westmere"])("mixed vendors are refused for the model %s", (model) => {
    expect(refusalOn(granite, genoa, { model })).toContain("Intel on node-a and AMD on node-b");
  });

  test("nested virtualization is lost if the other node has it turned off", () => {
    expect(on(granite, { ...granite, extra: ["md-clear"] })).toMatchObject({
      disabledCpuFeatures: ["vmx", "vmx-ept"],
      lostCpuFeatures: ["vmx"],
    });
    expect(on(genoa, { ...genoa, extra: ["x2apic"] })).toMatchObject({ lostCpuFeatures: ["svm"] });
  });

  test("a feature that the VM disables is neither enabled nor reported as lost", () => {
    const features = ["vmx", "amx-tile"].map((name) => ({ name, policy: "disable" }));
    const { cpuFeatures, lostCpuFeatures } = on(granite, cascadelake, { features });
    expect(cpuFeatures?.filter((name) => name.startsWith("vmx"))).toEqual([]);
    expect(lostCpuFeatures).toEqual(["gfni", "vaes"]);
  });

  test.each([
    [{ name: "amx-tile" }, "node-b lacks the CPU feature amx-tile"],
    [{ name: "rtm", policy: "require" }, "node-a lacks the CPU feature rtm"],
    [{ name: "rtm", policy: "forbid" }, "node-b has the CPU feature rtm, which the VM forbids"],
  ])("the feature %j is refused", (feature, message) => {
    expect(refusalOn(granite, cascadelake, { features: [feature] })).toContain(message);
  });

  test.each([
    ["require", []],
    ["force", []],
    ["optional", ["invtsc"]],
  ])("invtsc with the policy %s stays only if KubeVirt fixes the frequency", (policy, disabledCpuFeatures) => {
    expect(on(granite, granite, { features: [{ name: "invtsc", policy }] })).toMatchObject({ disabledCpuFeatures });
  });

  test("a named model stays as it is, and gets an optional feature only if both nodes have it", () => {
    expect(on(granite, skylake, { model: "Westmere" })).toEqual({ cpuModel: "Westmere" });
    const features = ["vaes", "avx"].map((name) => ({ name, policy: "optional" }));
    expect(on(granite, skylake, { model: "Westmere", features })).toEqual({
      cpuModel: "Westmere",
      cpuFeatures: ["avx"],
      disabledCpuFeatures: ["vaes"],
      lostCpuFeatures: ["vaes"],
    });
  });

  test("a named model is refused where it is only the host model", () => {
    expect(refusalOn(granite, granite, { model: "GraniteRapids" })).toContain("node-a and node-b cannot provide");
  });

  test.each([
    { pair: [granite, granite], spare: granite, fits: true },
    { pair: [granite, granite], spare: cascadelake, fits: false },
    { pair: [granite, skylake], spare: cascadelake, fits: true },
    { pair: [rome, rome], spare: genoa, fits: true },
    { pair: [genoa, genoa], spare: rome, fits: false },
    { pair: [rome, rome], spare: { ...genoa, vendor: "Hygon" }, fits: false },
  ] as const)("$spare.hostModel can replace a $pair.1.hostModel: $fits", ({ pair: [first, second], spare, fits }) => {
    const nodeOf = (server: ServerCpu): ReturnType<typeof buildLabelledNode> =>
      buildLabelledNode("node", labelCpu(server, version));
    expect(canHostStandby(nodeOf(spare), nodeOf(first), {}, on(first, second))).toBe(fits);
  });
});

test("a feature that QEMU supports, but that host-model leaves out, stays out", () => {
  const labels = { ...labelCpu(genoa), ...encodeCpuLabels({ "cpu-feature": ["arch-capabilities"] }) };
  expect(choose(labels, labels).cpuFeatures).not.toContain("arch-capabilities");
});

test("host-model gets a named model where KubeVirt calls the host model obsolete", () => {
  const labels = { ...labelCpu(skylake), "node-labeller.kubevirt.io/obsolete-host-model": "true" };
  expect(choose(labels, labels)).toMatchObject({
    cpuModel: "Skylake-Server-noTSX-IBRS",
    cpuFeatures: expect.arrayContaining(["vmx"]),
  });
  expect(choose(labels, labels, { model: "host-passthrough" })).toMatchObject({ hostModel: "Skylake-Server-IBRS" });
});

describe("without labels of features", () => {
  const label = (hostModel: readonly string[], models: readonly string[]): Labels =>
    encodeCpuLabels({ "host-model-cpu": hostModel, "cpu-model": models });
  const usable = ["Haswell", "Denverton-v3", "Icelake-Server", "Icelake-Server-v7", "Snowridge-v4"];

  test.each(["GraniteRapids", "SierraForest-v3", "NotYetKnown"])(
    "equal servers keep the unusable model %s",
    (model) => {
      const machine = choose(label([model], usable), label([model], usable));
      expect(machine).toMatchObject({ hostModel: model, disabledCpuFeatures: [] });
      expect(machine.cpuModel).toBeUndefined();
    },
  );

  test("the host model that the other node can run is taken, in either order", () => {
    const [older, newer] = [label(["Haswell"], ["Westmere"]), label(["GraniteRapids"], usable)];
    expect([choose(older, newer).hostModel, choose(newer, older).hostModel]).toEqual(["Haswell", "Haswell"]);
  });

  test("if neither can run the other's, the newest common generation is taken, and never an Atom", () => {
    expect(choose(label(["GraniteRapids"], usable), label(["SapphireRapids"], usable))).toEqual({
      cpuModel: "Icelake-Server-v7",
      lostCpuModel: "GraniteRapids",
    });
  });

  test("models of unknown generations are not guessed at", () => {
    const labels = label([], ["Snowridge-v4", "Zebra"]);
    expect(findRefusal(labels, labels)).toContain("no CPU model in common");
  });

  test("the host models show mixed vendors", () => {
    expect(findRefusal(label(["EPYC-Genoa"], ["Westmere"]), label(["GraniteRapids"], ["Westmere"]))).toContain(
      "vendor",
    );
  });

  test("a node that KubeVirt has not labelled yet is refused beside one that it has", () => {
    expect(findRefusal(labelCpu(granite), {})).toContain("no CPU model in common");
  });

  test("the CPU is left to KubeVirt if no node has labels", () => {
    expect(choose({}, {}, { model: "host-passthrough" })).toEqual({});
  });
});
