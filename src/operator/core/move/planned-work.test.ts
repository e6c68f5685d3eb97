import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { encodeMaintenance } from "../../../cluster/core/objects/maintenance.ts";
import type { ClusterNode, Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import type { PairSummary } from "../../../cluster/core/objects/pair-summary.ts";
import type { PairView, PairSide } from "../../../cluster/core/guest/pair-view.ts";
import { planWork } from "./planned-work.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findRenewalStep } from "../renewal/renewal.ts";

const nowMs = Date.parse("2026-11-27T12:00:00Z");
const at = (agoMs: number): string => new Date(nowMs - agoMs).toISOString();

type Case = {
  readonly when: string;
  /** Nodes in maintenance. */
  readonly maintained?: readonly string[];
  readonly outdated?: readonly string[];
  /** The launcher image of both VMIs. */
  readonly image?: string;
  readonly isInSync?: boolean;
  /** The standby's instance was deleted. */
  readonly isTerminating?: boolean;
  readonly runsOn?: string | undefined;
  readonly turnAgoMs?: number;
  readonly others?: readonly Partial<PairSummary>[];
  /** A node that has been down for a long time. */
  readonly lost?: string;
  readonly isQuorumUnreachable?: boolean;
  readonly uplinkDownOn?: string;
  readonly substitute?: boolean;
  readonly renews?: boolean;
};

const uplinkDown = { component: "uplink/lan", state: "OutOfService", message: "lan is down" };

function plan(given: Omit<Case, "when">) {
  const { maintained = [], outdated = [], isInSync = true, isTerminating = false, others = [], renews = true } = given;
  const runsOn = "runsOn" in given ? given.runsOn : "node-a";
  const mark = encodeMaintenance({ by: "", since: "then", reason: "", wasCordoned: false });
  const nodes = ["node-a", "node-b", "node-c"].map((name): ClusterNode => ({
    apiVersion: "v1",
    kind: "Node",
    status: { conditions: [{ type: "Ready", status: name === given.lost ? "Unknown" : "True" }] },
    metadata: { name, annotations: maintained.includes(name) ? { "twinrun.dev/maintenance": mark } : {} },
  }));
  const sides = ["node-a", "node-b"].map((node) => ({
    node,
    isOutdated: outdated.includes(node),
    vmi: {
      metadata: {
        name: node,
        labels: outdated.includes(node) ? { "kubevirt.io/outdatedLauncherImage": "" } : {},
        annotations: { "twinrun.dev/hook-image": "hook" },
      },
      status: { launcherContainerImageVersion: given.image },
    } as unknown as Vmi,
    state: {
      node: nodes.find(({ metadata }) => metadata.name === node),
      blocker: maintained.includes(node) ? "in maintenance" : undefined,
    },
    report: {
      conditions: [{ type: "QuorumReachable", status: given.isQuorumUnreachable === true ? "False" : "True" }],
      faults: node === given.uplinkDownOn ? [{ ...uplinkDown, node }] : [],
    },
  })) as unknown as [PairSide, PairSide];
  const turnAt = given.turnAgoMs === undefined ? undefined : at(given.turnAgoMs);
  const view = {
    pair: { metadata: { name: "web" } },
    notes: { turnAt },
    sides,
    hasShutDown: false,
    isInSync,
    isRedundant: isInSync && !isTerminating,
    primary: sides.find(({ node }) => node === runsOn),
  } as unknown as PairView;
  const summaries = others.map((other): PairSummary => ({
    guest: "other",
    nodes: ["node-a", "node-b"],
    primary: "node-a",
    isRedundant: true,
    hasProtocolSkew: false,
    turnAt: undefined,
    syncChangedAt: at(60_000),
    failoverBlocker: undefined,
    switchoverBlocker: undefined,
    ...other,
  }));
  const observed = {
    protectedVm: { metadata: { name: "web" }, spec: { failover: {} } },
    nodes,
    agents: [],
    others: summaries,
    nowMs,
    settings: { renewsLaunchers: renews, hookImage: "hook" },
  } as unknown as Observed;
  const work = planWork(observed, view, {
    substitute: given.substitute === true ? nodes[2] : undefined,
    misplaced: undefined,
    renewal: findRenewalStep(observed, view).request,
  });
  return { request: work.request?.tag, turn: work.turnAt, message: work.message, settledFor: work.settledFor };
}

const nothing = { request: undefined, turn: undefined, message: undefined, settledFor: undefined };
const settled = { ...nothing, settledFor: "node-b@then" };

describe("maintenance", () => {
  test.each<Case & { readonly is: object }>([
    { when: "no node is in maintenance", is: nothing },
    {
      when: "the node that runs it is",
      maintained: ["node-a"],
      is: { request: undefined, turn: at(0), message: textWith("node-a") },
    },
    {
      when: "it has had its turn for two seconds",
      maintained: ["node-a"],
      turnAgoMs: 2_000,
      is: { request: "switchover" },
    },
    {
      when: "another has waited for longer",
      maintained: ["node-a"],
      turnAgoMs: 3_000,
      others: [{ guest: "db", turnAt: at(4_000) }],
      is: { request: undefined, message: textWith("node-a", "db") },
    },
    {
      when: "another has waited for as long, and comes later by name",
      maintained: ["node-a"],
      turnAgoMs: 3_000,
      others: [{ guest: "zoo", turnAt: at(3_000) }],
      is: { request: "switchover" },
    },
    {
      when: "another has had its turn for too long",
      maintained: ["node-a"],
      turnAgoMs: 3_000,
      others: [{ guest: "db", turnAt: at(600_000) }],
      is: { request: "switchover" },
    },
    {
      when: "its own turn is over",
      maintained: ["node-a"],
      turnAgoMs: 600_000,
      is: { request: undefined, turn: at(0) },
    },
    { when: "it has no second copy", maintained: ["node-a"], isInSync: false, is: nothing },
    { when: "its second copy is about to end", maintained: ["node-a"], isTerminating: true, is: nothing },
    {
      when: "clients could not reach it on the other",
      maintained: ["node-a"],
      uplinkDownOn: "node-b",
      turnAgoMs: 3_000,
      is: {
        ...nothing,
        message: textWith("node-a", "node-b", "lan"),
      },
    },
    { when: "both its nodes are", maintained: ["node-a", "node-b"], is: nothing },
    { when: "its standby's is, and there is no other", maintained: ["node-b"], is: settled },
    {
      when: "its standby's is, and there is another, but guests run there",
      maintained: ["node-b"],
      substitute: true,
      turnAgoMs: 3_000,
      others: [{ primary: "node-b" }],
      is: { ...nothing, message: textWith("node-b") },
    },
    {
      when: "its standby's is, there is another, and no guest runs there",
      maintained: ["node-b"],
      substitute: true,
      turnAgoMs: 3_000,
      others: [{}],
      is: { request: "relocateStandby", settledFor: undefined },
    },
    { when: "no side reports that it is primary", maintained: ["node-b"], runsOn: undefined, is: nothing },
    {
      when: "its standby is being copied elsewhere",
      isInSync: false,
      turnAgoMs: 30_000,
      is: { ...nothing, turn: at(30_000) },
    },
    {
      when: "it has left, and cannot be redundant before the end",
      maintained: ["node-b"],
      isInSync: false,
      turnAgoMs: 30_000,
      is: settled,
    },
  ])("$when", ({ is, ...given }) => {
    expect(plan(given)).toMatchObject(is);
  });
});

describe("outdated launchers", () => {
  const both = { outdated: ["node-a", "node-b"], turnAgoMs: 3_000 };
  test.each<Case & { readonly is: object }>([
    { when: "of both sides: the standby first", ...both, is: { request: "renew" } },
    { when: "of the primary only: the guest moves", ...both, outdated: ["node-a"], is: { request: "switchover" } },
    {
      when: "of the primary, while the standby has the same image and no label yet",
      ...both,
      outdated: ["node-a"],
      image: "virt-launcher:v1.7.0",
      is: { request: undefined, turn: undefined },
    },
    {
      when: "while another guest is not redundant",
      ...both,
      others: [{ isRedundant: false }],
      is: { request: undefined, turn: undefined },
    },
    {
      when: "though another guest has not become redundant for ten minutes",
      ...both,
      others: [{ isRedundant: false, syncChangedAt: at(600_000) }],
      is: { request: "renew" },
    },
    {
      when: "though another guest is not redundant, whose node is lost",
      ...both,
      lost: "node-c",
      others: [{ isRedundant: false, nodes: ["node-a", "node-c"] }],
      is: { request: "renew" },
    },
    {
      when: "while the quorum does not answer",
      ...both,
      isQuorumUnreachable: true,
      is: {
        ...nothing,
        message: textWith("node-b"),
      },
    },
    { when: "of the standby, where no client can reach it", ...both, uplinkDownOn: "node-b", is: { request: "renew" } },
    {
      when: "during maintenance of any node",
      ...both,
      maintained: ["node-c"],
      is: { request: undefined, turn: undefined },
    },
    {
      when: "of both sides, and the standby's is about to end: the turn is kept",
      ...both,
      isTerminating: true,
      is: { ...nothing, turn: at(3_000) },
    },
    {
      when: "after a switchover has rebooted another VM",
      ...both,
      others: [{ rebootedVm: "shop/db" }],
      is: { ...nothing, message: textWith("kubectl twinrun faults clear db -n shop") },
    },
    { when: "when that is not wanted", ...both, renews: false, is: nothing },
  ])("$when", ({ is, ...given }) => {
    expect(plan(given)).toMatchObject(is);
  });
});
