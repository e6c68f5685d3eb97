/** What permits an override, or the removal of a lost server. test/scenario/lost-server.test.ts runs it with the operator. */
import { describe, expect, test } from "@jest/globals";
import { CHECK_VOLUMES_ANNOTATION } from "../../api/volume-check-request.ts";
import { STATE_CLAIM_LABEL } from "../../cluster/core/objects/persistent-state.ts";
import { NOTES_ANNOTATION } from "../../cluster/core/objects/guest-notes.ts";
import { type Json, mergeJson } from "../../lib/json-merge.ts";
import { known } from "../../lib/known.ts";
import { type ServerFacts, viewOldServer } from "./server-checks.ts";
import {
  explainNeed,
  explainOverrideRisks,
  planServerRecovery,
  type ServerRecoveryPlan,
} from "./server-recovery-plan.ts";
import type { ServerVolume } from "./server-volumes.ts";

const NOW_MS = Date.parse("2026-01-01T12:00:00Z");
const ago = (seconds: number): string => new Date(NOW_MS - 1_000 * seconds).toISOString();
const ready = (status: string, seconds = 100): Json => ({
  conditions: [{ type: "Ready", status, lastTransitionTime: ago(seconds) }],
});
const runState = (reason: string, ...others: readonly Json[]): Json => ({
  conditions: [{ type: "Ready", status: "False" }, { type: "Running", status: "False", reason }, ...others],
});
const CONTENT = { state: "Consistent", time: ago(600), volumes: [] };

/** Each object is a merge patch. Without any, node-a is lost, after it ran web alone, and node-b has an older copy. */
type Changes = Partial<Record<"lost" | "survivor" | "annotations" | "status" | "notes" | "store" | "facts", Json>> & {
  readonly content?: Json | null;
  /** The VM has a former volume on node-a, but no replica. */
  readonly hasLeft?: boolean;
  /** The disk of the VM's volume on node-a. */
  readonly disk?: ServerVolume["disk"];
};

function buildPair({ lost = {}, survivor = {}, notes = {}, hasLeft = false }: Changes): Json {
  const report = { term: 1, primaryNode: "node-a", conditions: [], content: CONTENT };
  const nodes = [hasLeft ? "node-c" : "node-a", "node-b"];
  const stored = { first: "node-a", machine: {}, owner: hasLeft ? { node: "node-b", term: 1 } : undefined, ...notes };
  const sides = [
    mergeJson({ ...report, node: nodes[0], role: "primary", state: "alone", reportedAt: ago(200) }, lost),
    mergeJson({ ...report, node: "node-b", role: "standby", state: "waiting", reportedAt: ago(1) }, survivor),
  ];
  return {
    metadata: { name: "guest", annotations: { [NOTES_ANNOTATION]: JSON.stringify(stored) } },
    spec: { power: { cycle: 1 }, sides: nodes.map((node) => ({ node, vmi: { namespace: "shop", name: node } })) },
    status: { sides },
  };
}

function buildFacts(changes: Changes): ServerFacts {
  const { content = {}, status = {}, store, facts } = changes;
  const replicas = [
    { node: "node-a", content: { ...CONTENT, hasAllCommits: true } },
    mergeJson({ node: "node-b", content: CONTENT }, { content }),
  ];
  const vm = {
    metadata: { namespace: "shop", name: "web", uid: "web", annotations: changes.annotations },
    spec: {},
    status: mergeJson({ guest: "guest", replicas, ...runState("Down") }, status),
  };
  const usualStore = { node: "node-b", peerNode: "node-a", standing: "Waiting", isPeerConnected: false, witness: {} };
  return {
    name: "node-a",
    nodes: [
      { metadata: { name: "node-a" }, status: ready("Unknown") },
      { metadata: { name: "node-b" }, status: ready("True") },
    ],
    agents: [buildAgent("node-c", "True"), buildAgent("node-b", "True")],
    vms: [vm],
    pairs: [buildPair(changes)],
    machines: [],
    claims: [],
    volumes: [],
    nowMs: NOW_MS,
    loss: { reason: "fire", store: store && known({ ...usualStore, ...store }) },
    ...facts,
  } as unknown as ServerFacts;
}

const buildAgent = (nodeName: string, status: string): Json => ({
  metadata: {},
  spec: { nodeName },
  status: ready(status),
});

function plan(changes: Changes, facts = buildFacts(changes)): ServerRecoveryPlan {
  const volume = { apiVersion: "v1", kind: "PersistentVolume", metadata: { name: "pv" } };
  const removable = facts.vms.map((vm): ServerVolume => ({
    vm,
    volume,
    claim: undefined,
    disk: changes.disk,
    use: "generated",
  }));
  const result = planServerRecovery(facts, { ...viewOldServer(facts), vms: facts.vms, removable }, "fire");
  if (result.tag === "refused") {
    throw new Error(result.message);
  }
  return result;
}

const OWNS = { role: "primary", term: 2, primaryNode: "node-b" };
const RUNS = { survivor: { ...OWNS, state: "alone" }, status: runState("Running") };
const PAUSED = { ...RUNS, survivor: { ...OWNS, state: "arbitrating" } };
const RECORD_LOST = {
  conditions: [
    { type: "InSync", status: "False" },
    { type: "QuorumReachable", status: "False", reason: "RecordLost", message: "lost" },
  ],
};
const ENDED = { role: "ended", state: "ended" };
const CLEAN = { ...ENDED, content: { isCleanStop: true } };
const STOPPED_ALONE = { lost: ENDED, survivor: ENDED, status: runState("Stopped") };
const STOPPED = { ...STOPPED_ALONE, lost: CLEAN, survivor: CLEAN, content: CLEAN.content };
const STARTING = { ...STOPPED_ALONE, status: { ...runState("Stopped"), power: { phase: "Starting" } } };
const MIGRATES = { liveProtection: { phase: "Memory" } };
const checked = (state: string): Json => ({
  volumeCheck: { cycle: 1, state, request: { node: "node-b", at: ago(1) } },
});

describe("the need of a VM is", () => {
  const cases: Readonly<Record<string, Readonly<Record<string, Changes>>>> = {
    nothing: {
      "it runs on the other node": RUNS,
      "it was stopped in sync": STOPPED,
    },
    quorum: {
      "its primary may have been superseded": PAUSED,
      "its primary has diverged": { ...RUNS, survivor: { ...OWNS, state: "diverged" } },
      "the other replica is the owner, and has not booted": { survivor: { ...OWNS, state: "coldWaiting" } },
      "the owner's volumes are proven, but it has not booted": {
        survivor: { ...OWNS, state: "coldWaiting" },
        notes: checked("Consistent"),
      },
      "the standby has all commits": { content: { hasAllCommits: true } },
      "the standby asks the quorum": { survivor: { state: "asking" } },
      "the standby activates": { survivor: { state: "activating" } },
      "it is starting after a stop in sync": { ...STARTING, content: CLEAN.content },
    },
    override: {
      "the standby was behind": {},
      "the standby has only an earlier clean stop": { content: CLEAN.content },
      "the standby has not reported": { survivor: { node: "node-c" } },
      "the quorum has lost its record": { content: { hasAllCommits: true }, survivor: RECORD_LOST },
      "it is starting after a stop without its standby": STARTING,
    },
    "override, after a start": {
      "it was stopped without its standby": STOPPED_ALONE,
      "only the standby has a clean stop": { ...STOPPED_ALONE, survivor: CLEAN, content: CLEAN.content },
    },
    unknown: {
      "its state is not reported": { status: runState("NotReported") },
      "the other node has no ready agent": {
        facts: { agents: [buildAgent("node-b", "False"), buildAgent("node-c", "True")] },
      },
      "the other copy is not reported": { content: null },
      "no copy is reported": { status: { replicas: null } },
    },
    blocked: {
      "the other copy is Empty": { content: { state: "Empty" } },
      "a check has found the other copy Empty": { ...STOPPED, notes: checked("Empty") },
      "the other replica has lost its claim": {
        ...STOPPED,
        notes: { claims: { "node-b": { "firmware.state": "gone" } } },
      },
      "it was stopped in sync, and a claim on the lost server was attached since": {
        ...STOPPED,
        disk: { name: "data", claim: "data", isWritable: true, isNew: true } as ServerVolume["disk"],
      },
      "the replicas conflict": { survivor: { conflict: "node-a is behind" } },
      "it is being migrated": { status: MIGRATES },
      "it runs, but is being migrated": { ...RUNS, status: { ...RUNS.status, ...MIGRATES } },
      "it has no replica on the lost server": { hasLeft: true },
      "the other node is down, and its last report is that it runs": { ...RUNS, facts: { nodes: [] } },
      "it was started at another site": {
        status: runState("Down", { type: "RecoveryPointFresh", reason: "Superseded" }),
      },
    },
  };

  test.each(
    Object.entries(cases).flatMap(([need, each]) =>
      Object.entries(each).map(([when, changes]) => ({ need, when, changes })),
    ),
  )("$need if $when", ({ need, changes }) => {
    const { needs, overridden, consent } = plan(changes);
    expect(needs.map(({ tag, needsStart }) => `${tag}${needsStart ? ", after a start" : ""}`)).toEqual([need]);
    const isOverride = need.startsWith("override");
    const copy = isOverride ? { id: expect.any(String), time: CONTENT.time } : undefined;
    const vm = { uid: "web", node: "node-b", starts: need.endsWith("start"), copy };
    expect(consent).toEqual({
      why: "fire",
      vms: isOverride || need.startsWith("quorum") ? [vm] : [],
      removesServer: need !== "blocked" && need !== "unknown",
      requested: [],
    });
    expect(overridden).toEqual(isOverride ? needs : []);
  });
});

test("one VM that cannot be recovered keeps the server", () => {
  const [web] = buildFacts({}).vms;
  const other = { ...web, metadata: { namespace: "shop", name: "db" }, status: runState("Down") };
  const { needs, consent } = plan({ facts: { vms: [web, other] } });
  expect([needs.map(({ tag }) => tag), consent.removesServer]).toEqual([["override", "blocked"], false]);
});

test.each<[string, Changes, number]>([
  ["runs", RUNS, 0],
  ["is paused", PAUSED, 1],
  ["is stopped", STOPPED, 1],
])("the override of a pair store may cost the writes of a VM unless it runs: %s", (_, changes, count) => {
  const { consent, overridden } = plan({ ...changes, store: {} });
  expect([consent.soleNode, overridden.length]).toEqual(["node-b", count]);
});

test("a plan needs no report on the loss", () => {
  expect(plan({ facts: { loss: undefined } }).consent.soleNode).toBeUndefined();
});

test("a pair store that does not wait is not overridden", () => {
  const { consent, overridden } = plan({ ...STOPPED, store: { standing: "Sole" } });
  expect([consent.soleNode, overridden]).toEqual([undefined, []]);
});

const failedAgo = (seconds: number, status = "Unknown"): Json => ({
  nodes: [{ metadata: { name: "node-a" }, status: ready(status, seconds) }],
});

test.each<[string, Changes]>([
  ["node-a is Ready", { facts: failedAgo(100, "True") }],
  ["not known to be down: if it has just failed, wait a minute", { facts: failedAgo(100, "True") }],
  ["the agent on node-a still reports", { lost: { reportedAt: ago(75) } }],
  ["still connected to the pair store on node-b", { store: { isPeerConnected: true } }],
  ["still connected to the replica of shop/web", { survivor: { links: [{ alive: false }, { alive: true }] } }],
  ["because no operator runs", { facts: { loss: { outage: "no operator runs" } } }],
  ["waits, but not for node-a", { store: { peerNode: "node-c" } }],
])("there is no plan: %s", (message, changes) => {
  expect(() => plan(changes)).toThrow(message);
});

test.each<[string, Changes]>([
  ["a report that is too old", { lost: { reportedAt: ago(76) } }],
  ["a report from before the failure", { lost: { reportedAt: ago(30) }, facts: failedAgo(30) }],
  ["a recent report of a Node that was deleted", { lost: { reportedAt: ago(30) }, facts: { nodes: [] } }],
  ["a pair store of other servers", { store: { peerNode: "node-c", standing: "Paired", isPeerConnected: true } }],
  ["a link that is down", { survivor: { links: [{ alive: false }] } }],
  ["a link to a third server", { hasLeft: true, survivor: { links: [{ alive: true }] } }],
])("%s is no sign of life", (_, changes) => {
  expect(plan(changes).tag).toBe("possible");
});

describe("before the confirmation the user reads", () => {
  const quorum = (status: string, more: Json = {}): Json => ({
    conditions: [{ type: "QuorumReachable", status, ...more }],
  });
  const vault = (seconds: number): Json => ({ disasterRecovery: { points: [{ number: 7, at: ago(seconds) }] } });
  const COPY = "Its copy on node-b was last reported as Consistent as of 2026-01-01T11:50:00Z, 10m old.";
  const COMPLETE = COPY.replace(", 10m", " (has all commits), 10m");
  const UNDATED = "Its copy on node-b was last reported as Consistent, of Unknown age.";
  const OVERRIDE = "OVERRIDE starts it from that copy, and all later writes are LOST.";
  const UNLESS = "Unless the quorum lets it start there, an";
  const RESTORE = "kubectl twinrun restore web 7 -n shop returns to that afterwards.";
  const pin = { matchExpressions: [{ key: "kubernetes.io/hostname", operator: "In", values: ["node-a"] }] };
  /** The replica on node-a has a local volume, whose deletion needs a check of the other copy. */
  const WITH_VOLUME = {
    claims: [
      {
        metadata: { namespace: "shop", name: "tpm", labels: { [STATE_CLAIM_LABEL]: "node-a" } },
        spec: { volumeName: "pv" },
      },
    ],
    volumes: [{ metadata: { name: "pv" }, spec: { nodeAffinity: { required: { nodeSelectorTerms: [pin] } } } }],
  };
  const annotations = { [CHECK_VOLUMES_ANNOTATION]: JSON.stringify({ node: "node-b", at: ago(1) }) };
  const CHECKED = { ...STOPPED, annotations, facts: WITH_VOLUME };

  test.each<[string, Changes]>([
    ["runs on node-b.", RUNS],
    ["is not running, and its copy on node-b is Unknown.", { content: null }],
    ["has NO usable copy on node-b, which is Empty since 2026-01-01T11:50:00Z.", { content: { state: "Empty" } }],
    [`is down. ${COPY} An ${OVERRIDE}`, { survivor: quorum("True") }],
    [`is down. ${COPY} ${UNLESS} ${OVERRIDE}`, { survivor: quorum("False") }],
    [
      `is stopped, and is STARTED. ${COPY} ${UNLESS} ${OVERRIDE}`,
      { ...STOPPED_ALONE, survivor: { ...ENDED, ...quorum("True") } },
    ],
    [`is down. It runs on node-b once the quorum agrees. ${COMPLETE}`, { content: { hasAllCommits: true } }],
    [
      `is stopped, and stays so. ${COPY} Whether node-a has later writes is Unknown: they would be LOST.`,
      { ...CHECKED, store: {} },
    ],
    ["is stopped, and stays so. Its copy on node-b is checked before anything is deleted.", CHECKED],
    [`is stopped, and stays so. ${COPY}`, STOPPED],
    [
      `is down. It runs on node-b once the quorum agrees. ${COMPLETE}`,
      { content: { hasAllCommits: true }, annotations, facts: WITH_VOLUME },
    ],
    [`is down. ${COPY} ${UNLESS} ${OVERRIDE}`, { status: vault(600) }],
    [
      `is down. ${COPY} ${UNLESS} ${OVERRIDE} Its vault has a NEWER copy, as of ${ago(599)}: ${RESTORE}`,
      { status: vault(599) },
    ],
    [
      `is down. ${UNDATED} ${UNLESS} OVERRIDE starts it from that copy, and all writes that it lacks are LOST. ` +
        `Its vault has a copy, as of ${ago(900)}: ${RESTORE}`,
      { status: vault(900), content: { time: null } },
    ],
  ])("that the VM %s (%#)", (line, changes) => {
    const facts = buildFacts(changes);
    const result = plan(changes, facts);
    expect(result.needs.map((need) => explainNeed(facts, result, need))).toEqual([`shop/web ${line}`]);
  });

  test.each<[Changes, readonly string[]]>([
    [{ survivor: quorum("True") }, ["The quorum responds."]],
    [{ survivor: quorum("Unknown") }, ["Whether the quorum responds is Unknown"]],
    [{}, ["Whether the quorum responds is Unknown"]],
    [
      { survivor: quorum("False", { reason: "Unreachable", message: "no route" }) },
      ["The quorum has a problem: no route. No VM can"],
    ],
    [
      { facts: { loss: { store: { tag: "unknown", why: "denied" } } } },
      ["Unknown", "The state of the pair store is Unknown: denied."],
    ],
    [
      { store: {} },
      [
        "on node-b waits for node-a.",
        "OVERRIDE: node-b decides alone, without node-a and without the witness. Decisions",
      ],
    ],
    [
      { store: { witness: { problem: "no route" } } },
      ["waits (no route). Fix that instead", "node-a has made alone are lost"],
    ],
  ])("the state of the quorum (%#)", (changes, parts) => {
    const lines = ["The control plane responds.", ...parts];
    expect(plan(changes).explains).toEqual(lines.map((part) => expect.stringContaining(part)));
  });

  test("which other control plane nodes have failed", () => {
    const labels = { "node-role.kubernetes.io/control-plane": "" };
    const nodes = Object.entries({ "node-a": "Unknown", "node-b": "True", "node-c": "False" }).map(
      ([name, status]) => ({
        metadata: { name, labels },
        status: ready(status),
      }),
    );
    expect(plan({ facts: { nodes } }).explains[0]).toBe("The control plane responds, but does not work on node-c.");
  });

  const RISKS = ["may also lack some earlier writes", "If node-a still runs a VM, the result is SPLIT BRAIN"];
  const sendsPoints = { facts: { vms: buildFacts({}).vms.map((vm) => ({ ...vm, spec: { disasterRecovery: {} } })) } };

  test.each<[string, Changes, readonly string[]]>([
    ["without an override", RUNS, []],
    ["of the override of a VM", {}, RISKS],
    ["of the override of a pair store alone", { ...RUNS, store: {} }, RISKS],
    ["for a VM that may run at another site", sendsPoints, [...RISKS, "until it reaches its vault: shop/web."]],
  ])("the risks %s", (_, changes, parts) => {
    expect(explainOverrideRisks(buildFacts(changes), plan(changes))).toEqual(
      parts.map((part) => expect.stringContaining(part)),
    );
  });
});
