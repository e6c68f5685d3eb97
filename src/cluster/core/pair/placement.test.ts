import { expect, test } from "@jest/globals";
import { buildNode, buildPod } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { trimNode } from "../../informers/cache-transforms.ts";
import { decidePlacement, NO_CONSTRAINTS } from "./placement.ts";

test("a VM with huge pages is placed by the nodes' huge pages, not by their other memory", () => {
  const allocatable = {
    "node-a": { memory: "256Gi", "hugepages-2Mi": "0" },
    "node-b": { memory: "16Gi", "hugepages-2Mi": "240Gi" },
    "node-c": { memory: "16Gi", "hugepages-2Mi": "240Gi" },
  };
  const placement = decidePlacement({
    rule: { tag: "labels", nodeSelector: { "kubevirt.io/schedulable": "true" } },
    instanceSpec: { domain: { memory: { guest: "64Gi", hugepages: { pageSize: "2Mi" } } } },
    nodes: Object.entries(allocatable).map(([name, resources]) => {
      const node = buildNode(name);
      const given = { ...node, apiVersion: "v1", kind: "Node", status: { ...node.status, allocatable: resources } };
      return trimNode(given);
    }),
    agents: Object.keys(allocatable).map((name) => buildPod("agent", name)),
    ...NO_CONSTRAINTS,
  });
  expect(placement).toMatchObject({
    first: { metadata: { name: "node-b" } },
    second: { metadata: { name: "node-c" } },
  });
});
