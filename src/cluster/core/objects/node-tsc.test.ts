import { expect, test } from "@jest/globals";
import type { ClusterNode } from "./cluster-objects.ts";
import { canHostStandby, chooseMachine, refineRunningModel } from "./common-machine.ts";

function node(mhz: number, isScalable = false): ClusterNode {
  const labels = {
    "cpu-timer.node.kubevirt.io/tsc-frequency": String(mhz * 1e6),
    "cpu-timer.node.kubevirt.io/tsc-scalable": String(isScalable),
    "cpu-feature.node.kubevirt.io/invtsc": "true",
  };
  return { apiVersion: "v1", kind: "Node", metadata: { name: `node-${mhz}`, labels } };
}

const requiring = (name: string): object => ({ cpu: { features: [{ name, policy: "require" }] } });
const windows = { features: { hyperv: { reenlightenment: {} } } };

test.each([
  ["frequencies within 250 ppm", {}, node(2000), node(2000.25), true],
  ["two nodes that scale", {}, node(2000, true), node(3000, true), true],
  ["one node that scales", {}, node(2000), node(3000, true), false],
  ["invtsc, and the faster node scales", requiring("invtsc"), node(2000), node(3000, true), true],
  ["re-enlightenment, and the faster node scales", windows, node(3000, true), node(2000), true],
  ["re-enlightenment, and the slower node scales", windows, node(3000), node(2000, true), false],
  ["a missing CPU feature", requiring("avx2"), node(2000), node(2000), false],
])("placement with %s", (...[, domain, first, second, fits]) => {
  expect(chooseMachine({ domain }, first, second).tag).toBe(fits ? "chosen" : "none");
  expect(canHostStandby(second, first, { domain }, {})).toBe(fits);
});

test("a VM that was protected live needs nodes for the frequency in its description", () => {
  const facts = { clock: [{ timer: [{ "@name": "tsc", "@frequency": "2000000000" }] }] };
  const machine = refineRunningModel({}, { type: "q35", cpuModel: undefined, cpuFeatures: [], facts }, undefined);
  const nodes = [node(1999.75), node(3000, true), node(3000), node(1000, true)];
  expect(nodes.map((each) => canHostStandby(each, undefined, {}, machine))).toEqual([true, true, false, false]);
});
