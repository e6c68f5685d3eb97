import { expect, test } from "@jest/globals";
import { labelCpu, type ServerCpu, servers } from "../../../../test/fixtures/cluster/server-cpus.ts";
import {
  buildClusterFacts,
  buildGuestFacts,
  buildNode,
  healthyKubeVirt,
} from "../../../../test/fixtures/ui/doctor-facts.ts";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import { listOverviewFields } from "../../core/described-fields.ts";
import { checkGuest } from "./guest-checks.ts";

const { granite, cascadelake, genoa } = servers;
const head = { apiVersion: "v1", metadata: { namespace: "shop", name: "web" } };

function check(first: ServerCpu, second: ServerCpu, cpu: Json, cpuModel?: string): readonly string[] {
  const nodes = [buildNode("node-a", { labels: labelCpu(first) }), buildNode("node-b", { labels: labelCpu(second) })];
  const kubevirt = { ...healthyKubeVirt, spec: mergeJson(healthyKubeVirt.spec ?? {}, { configuration: { cpuModel } }) };
  const placement = { nodes: ["node-a", "node-b"] };
  const guest = buildGuestFacts({
    vm: { ...head, kind: "ProtectedVM", spec: { virtualMachineRef: { name: "web" }, placement } },
    virtualMachine: known({ ...head, kind: "VirtualMachine", spec: { template: { spec: { domain: { cpu } } } } }),
    vmis: known([]),
    pair: { tag: "absent" },
  });
  return checkGuest(buildClusterFacts({ nodes: known(nodes), kubevirts: known([kubevirt]) }), guest)
    .findings.filter(({ check: name, level }) => ["Cpu", "NodesAlike"].includes(name) && level !== "ok")
    .map(({ level, message }) => `${level}: ${message}`);
}

test.each<[string, Parameters<typeof check>, RegExp]>([
  ["equal nodes", [granite, granite, {}], /^note: .* is GraniteRapids; .*vmx, md-clear$/],
  [
    "host-passthrough",
    [genoa, genoa, { model: "host-passthrough" }],
    /^note: .*EPYC-Genoa; .*svm; .*host-passthrough$/,
  ],
  [
    "an older second node",
    [granite, cascadelake, {}],
    /^warning: .*Cascadelake-Server in place of GraniteRapids, without amx-tile, gfni, vaes;/,
  ],
  ["mixed vendors", [granite, genoa, {}], /^failure: .*Intel on node-a and AMD on node-b/],
  ["KubeVirt's default model", [granite, granite, {}, "Westmere"], /^note: .* is Westmere$/],
  ["a default that the nodes lack", [granite, granite, {}, "EPYC"], /^failure: .*CPU model EPYC/],
  ["host-model beside a default", [granite, granite, { model: "host-model" }, "EPYC"], /^note: .* is GraniteRapids/],
])("protect reports the CPU for %s", (_, args, expected) => {
  expect(check(...args)).toEqual([expect.stringMatching(expected)]);
});

test("describe and the console show the model and what is lost", () => {
  const cpu = { model: "EPYC-Rome", lostModel: "EPYC-Genoa", lostFeatures: ["avx512f", "vaes"] };
  expect(listOverviewFields({ ...head, kind: "ProtectedVM", status: { cpu } }, 0)).toContainEqual([
    "CPU",
    "EPYC-Rome in place of EPYC-Genoa, without avx512f, vaes",
  ]);
});
