import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildShopNode, viewShop } from "../../../../test/fixtures/monitoring/probed-shop.ts";
import { parseProbeAssignment, parseProbeResults, SAMPLES_MAX } from "../../api/prober-protocol.ts";
import { filterAssigned, sortDependenciesFirst } from "./guest-round.ts";
import type { ProbedGuest } from "./probed-guest.ts";
import { planProbing, type ReadyProber } from "./round-plan.ts";
import { findServiceAddress } from "./service-address.ts";

const buildProber = (node: string, attachment: string | undefined): ReadyProber => ({
  tag: "ready",
  namespace: "shop",
  name: `twinrun-prober-${node}`,
  node,
  attachment,
  host: "10.0.0.1",
  address: undefined,
});

const plan = (guests: readonly ProbedGuest[], probers: readonly ReadyProber[]) =>
  planProbing({
    guests,
    probers,
    isUnresponsive: () => false,
    findService: () => ({ problem: "" }),
    findNode: buildShopNode,
  });

test("a guest on the pod network is probed from that network, and its path leads to its node", () => {
  const probers = [
    buildProber("node-b", "shop/lan"),
    buildProber("node-a", undefined),
    buildProber("node-c", undefined),
  ];
  const { sources } = plan([viewShop({ networks: [{ name: "lan", pod: {} }] })], probers);
  expect([...sources.values()]).toEqual([{ prober: probers[2], path: "198.51.100.1" }]);
});

test("no prober is assigned more targets than its limit", () => {
  const probes = Array.from({ length: 8 }, (_none, index) => ({ name: `p${index}`, port: 80 }));
  const one = viewShop({ monitoring: { probes } });
  const guests = Array.from({ length: 257 }, (_none, index) => ({ ...one, uid: `uid-${index}` }));
  const { assignments, sources } = plan(guests, [buildProber("node-a", "shop/lan"), buildProber("node-b", "shop/lan")]);
  expect([...assignments.values()].map((assignment) => parseProbeAssignment(assignment).targets.length)).toEqual([
    1_024, 1_024,
  ]);
  expect([...sources.values()].filter((each) => "problem" in each)).toEqual([{ problem: textWith("1024") }]);
});

test("only the assigned targets of a response are read", () => {
  const assignment = {
    targets: [{ id: "own", address: "192.0.2.10", probe: { name: "a", port: 80, reconnect: false } }],
    paths: [],
  };
  const sample = { ageMs: 0, ms: 1, phases: {}, roundTripsCount: 1 };
  const samples = [...Array.from({ length: 1_000 }, () => 0), ...Array.from({ length: SAMPLES_MAX }, () => sample)];
  const response = {
    targets: [{ id: "other", samples: 0 }, 0, { id: "own", samples }],
    paths: [{ address: "192.0.2.1" }],
  };
  expect(parseProbeResults(filterAssigned(response, assignment), "it")).toEqual({
    targets: [{ id: "own", samples: samples.slice(1_000) }],
    paths: [],
  });
});

test("each guest comes once, after what it depends on, also in a cycle", () => {
  const needs = { web: ["app", "gone"], app: ["db"], db: [], left: ["right"], right: ["left"] };
  const guests = Object.entries(needs).map(([name, others]) =>
    viewShop({ name, monitoring: { dependsOn: others.map((protectedVm) => ({ protectedVm })) } }),
  );
  expect(sortDependenciesFirst(guests).map(({ name }) => name)).toEqual(["db", "app", "web", "right", "left"]);
});

test.each([
  [
    { clusterIP: "10.96.0.9", ports: [{ port: 53, protocol: "UDP" }, { port: 443 }] },
    { address: "10.96.0.9", port: 443 },
  ],
  [{ clusterIP: "10.96.0.9", ports: [{ port: 53, protocol: "UDP" }] }, { problem: textWith("TCP") }],
  [{ clusterIP: "None", ports: [{ port: 443 }] }, { problem: textWith("IP") }],
  [{ externalName: "bank.example", ports: [{ port: 443 }] }, { problem: textWith("IP") }],
  [undefined, { problem: textWith("payments") }],
])("the address of a Service with %j", (spec, found) => {
  expect(findServiceAddress("payments", spec)).toEqual(found);
});
