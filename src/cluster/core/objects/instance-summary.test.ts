import { expect, test } from "@jest/globals";
import type { ClusterNode } from "./cluster-objects.ts";
import { supportsMachine, readRunningModel, refineRunningModel } from "./common-machine.ts";
import { summarizeInstance } from "./instance-summary.ts";

function nodeWith(...labels: readonly string[]): ClusterNode {
  const entries = labels.map((label) => [label.replace("/", ".node.kubevirt.io/"), "true"] as const);
  return { apiVersion: "v1", kind: "Node", metadata: { name: "node", labels: Object.fromEntries(entries) } };
}

const source = nodeWith("host-model-cpu/Icelake", "host-model-required-features/avx", "cpu-feature/avx");
const machineOf = (model: string): ReturnType<typeof readRunningModel> =>
  readRunningModel(
    summarizeInstance({ domain: { cpu: { model }, machine: { type: "q35" } } }, { machine: { type: "pc-q35-9.2" } }),
    source,
  );

test.each([
  { when: "the model and its features", labels: ["cpu-model-migration/Icelake", "cpu-feature/avx"], fits: true },
  { when: "the model without a feature", labels: ["cpu-model-migration/Icelake", "cpu-feature/sse"], fits: false },
  { when: "an older model", labels: ["cpu-model/Haswell", "cpu-feature/avx"], fits: false },
  { when: "only a later machine type", labels: ["machine-type/pc-q35-10.0"], fits: false },
  { when: "no labels of KubeVirt", labels: [], fits: true },
])("compatibility of a host-model guest with a node with $when", ({ labels, fits }) => {
  expect(supportsMachine(nodeWith(...labels), machineOf("host-model"))).toBe(fits);
});

test("a guest with a named model keeps it, and needs no host features", () => {
  expect(machineOf("Haswell")).toEqual({ type: "pc-q35-9.2", cpuModel: "Haswell" });
});

test("a guest that KubeVirt has migrated from an older node needs only what it runs with", () => {
  const running = { type: "pc-q35-9.2", cpuModel: "Haswell", cpuFeatures: ["avx", "hypervisor"], facts: {} };
  const machine = refineRunningModel(machineOf("host-model"), running, source);
  expect(supportsMachine(nodeWith("cpu-model/Haswell", "cpu-feature/avx"), machine)).toBe(true);
  expect(supportsMachine(nodeWith("cpu-model/Haswell", "cpu-feature/sse"), machine)).toBe(false);
});
