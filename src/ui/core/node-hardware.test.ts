import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildNode } from "../../../test/fixtures/ui/doctor-facts.ts";
import { buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { listLinksToPeers, listNodeProblemConditions, listNodeHardware } from "./node-hardware.ts";

test("a node's hardware comes only from its Node object", () => {
  const conditions = [
    { type: "Ready", status: "True" },
    { type: "MemoryPressure", status: "False" },
    { type: "DiskPressure", status: "True", message: "full" },
  ];
  const status = {
    conditions,
    capacity: { cpu: "8", memory: "16777216Ki" },
    allocatable: { memory: "15Gi", "devices.kubevirt.io/kvm": "0" },
  };
  const node = { ...buildNode("node-a", { labels: { "host-model-cpu.node.kubevirt.io/EPYC": "true" } }), status };
  expect(Object.fromEntries(listNodeHardware(node))).toEqual({
    CPUs: "8, EPYC",
    Memory: textWith("16 GiB", "15 GiB"),
    System: textWith("KVM"),
    "Replication links": textWith("ring", "192.0.2.1", "lan", "198.51.100.1"),
  });
  expect(listNodeProblemConditions(node)).toEqual(["DiskPressure, full"]);
});

test("a link has the worst state that any VM reports", () => {
  const other = buildVmView({
    status: {
      links: [
        { name: "fast", alive: true, rttMs: 3 },
        { name: "slow", alive: true },
      ],
    },
  });
  expect(listLinksToPeers("node-b", [buildVmView(), other])).toEqual([
    { peer: "node-a", name: "slow", alive: false, rttMs: undefined },
    { peer: "node-a", name: "fast", alive: true, rttMs: 3 },
  ]);
  expect(listLinksToPeers("node-c", [other])).toEqual([]);
});
