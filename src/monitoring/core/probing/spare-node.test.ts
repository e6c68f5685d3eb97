import { expect, test } from "@jest/globals";
import { buildShop, buildShopNode } from "../../../../test/fixtures/monitoring/probed-shop.ts";
import { NOTES_ANNOTATION } from "../../../cluster/core/objects/guest-notes.ts";
import { SCHEDULABLE_LABEL } from "../../../cluster/core/objects/node-eligibility.ts";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { findSpareNode, type SpareFacts } from "./spare-node.ts";

type Changes = { readonly spec?: Json; readonly nodeC?: Json; readonly machine?: Json };

const NAMES = ["node-a", "node-b", "node-c", "node-d"];
const placement = ["node-b", "node-a"];
const needsRack = { spec: { template: { spec: { nodeSelector: { rack: "1" } } } } };

function find({ spec = {}, nodeC = {}, machine }: Changes = {}): ReturnType<typeof findSpareNode> {
  const { protectedVm, pair } = buildShop();
  const notes = JSON.stringify({ first: "node-a", machine: { type: "pc-q35-9.2" } });
  const labels = { [SCHEDULABLE_LABEL]: "true", rack: "1" };
  const status = { conditions: [{ type: "Ready", status: "True" }] };
  const facts: unknown = {
    protectedVm: mergeJson(mergeJson(protectedVm, { spec: { placement: { nodes: placement } } }), { spec }),
    pair: mergeJson(pair, { metadata: { annotations: { [NOTES_ANNOTATION]: notes } } }),
    machine,
    nodes: NAMES.map((name) =>
      mergeJson(mergeJson(buildShopNode(name), { metadata: { labels } }), name === "node-c" ? nodeC : {}),
    ),
    agents: NAMES.map((nodeName) => ({ metadata: { name: nodeName }, spec: { nodeName }, status })),
  };
  return findSpareNode(facts as SpareFacts);
}

test("a third node that can take a replica is the spare", () => {
  expect(find()).toEqual({ node: "node-c", placement });
});

const otherRack = { metadata: { labels: { rack: "2" } } };

test.each<[string, Changes]>([
  ["is cordoned", { nodeC: { spec: { unschedulable: true } } }],
  ["has a taint", { nodeC: { spec: { taints: [{ key: "witness", effect: "NoSchedule" }] } } }],
  ["lacks the machine type", { nodeC: { metadata: { labels: { "machine-type.node.kubevirt.io/q35": "true" } } } }],
  ["lacks a label of the template", { nodeC: otherRack, spec: { virtualMachineTemplate: needsRack } }],
  ["lacks a label of the adopted VM", { nodeC: otherRack, spec: { virtualMachineTemplate: null }, machine: needsRack }],
])("a node that %s is no spare", (_, changes) => {
  expect(find(changes)?.node).toBe("node-d");
});

test.each<Json>([
  { placement: { nodes: null, nodeSelector: { rack: "1" } } },
  { placement: { nodes: ["node-b", "node-c"] } },
  { placement: { preferredNode: "node-a" } },
  { placement: { apartFrom: { app: "reports" } } },
  { failover: { group: "shop" } },
  { failover: { reprotect: "Manual" } },
])("there is none if an edit of placement.nodes is not what the VM needs: %j", (spec) => {
  expect(find({ spec })).toBeUndefined();
});
