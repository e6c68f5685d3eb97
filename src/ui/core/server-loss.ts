/** What the loss of a server means for the quorum and for each VM; see server-recovery.ts. */
import type { ReplicaContent } from "../../api/replica-content.ts";
import { isCopyInUse } from "../../cluster/core/guest/only-copies.ts";
import { UNRESPONSIVE_AFTER_MS } from "../../cluster/core/guest/pair-view.ts";
import { isContested } from "../../cluster/core/guest/replica-conflict.ts";
import { isNodeReady, isWorkingAgent, readNodeState } from "../../cluster/core/objects/node-eligibility.ts";
import type { KubeCondition } from "../../cluster/core/objects/object-views.ts";
import { summarizePair } from "../../cluster/core/objects/pair-summary.ts";
import { findMigration, type ProtectedVmView, type SideStatusView } from "../../cluster/core/objects/vm-views.ts";
import { elapsedSince } from "../../lib/elapsed.ts";
import type { PairStoreReport } from "../../replication/core/pair-store-report.ts";
import { formatContent } from "./content-text.ts";
import { hasMovedToOtherSite } from "./guest-changes.ts";
import { findOwnerBlocker } from "./owner-confirmation.ts";
import {
  findSurvivorBlocker,
  findVmBlocker,
  hasReplicaThere,
  mayBeSuperseded,
  type OldServer,
  type ServerFacts,
} from "./server-checks.ts";
import { decideReplicaDeletion, findOtherNode } from "./server-evidence.ts";
import { findPairOf, formatObjectName } from "./server-volumes.ts";
import { explainVmState, findVmState } from "./vm-state.ts";

export type VmNeed = {
  /**
   * - `nothing`: it runs without the server, or is stopped and has a current copy.
   * - `quorum`: its other replica continues once the quorum agrees.
   * - `override`: its other replica may lack writes, so the quorum may never agree.
   * - `unknown`, `blocked`: the command cannot help yet, or at all.
   */
  readonly tag: "nothing" | "quorum" | "override" | "unknown" | "blocked";
  readonly vm: ProtectedVmView;
  /** The node of the other replica, and what it has last reported. */
  readonly node: string;
  readonly content: ReplicaContent | undefined;
  readonly isRunning: boolean;
  /** It is stopped, but only a start can show that its other replica has a copy. */
  readonly needsStart: boolean;
  /** Worded to follow the VM's name. */
  readonly summary: string;
};

/** The states of a standby that was in sync when its primary fell silent. */
const FAILOVER_STATES = ["asking", "activating"];

const isUp = ({ nodes }: ServerFacts, node: string): boolean =>
  isNodeReady(nodes.find(({ metadata }) => metadata.name === node));

const findReport = (facts: ServerFacts, vm: ProtectedVmView, node: string): SideStatusView | undefined =>
  isUp(facts, node) ? findPairOf(facts, vm)?.status?.sides?.find((report) => report.node === node) : undefined;

export const findQuorumCondition = (facts: ServerFacts, vm: ProtectedVmView, node: string): KubeCondition | undefined =>
  findReport(facts, vm, node)?.conditions.find(({ type }) => type === "QuorumReachable");

export const findPairStore = ({ loss }: ServerFacts): PairStoreReport | undefined =>
  loss?.store?.tag === "known" ? loss.store.value : undefined;

/** The quorum responds, but its record is older than the replica, as after the override of a pair store. Only an override helps. */
export const hasLostRecord = (facts: ServerFacts, vm: ProtectedVmView, node: string): boolean =>
  findQuorumCondition(facts, vm, node)?.reason === "RecordLost";

/** A recent report that is newer than the node's failure shows that only the kubelet has failed. */
function isAgentReporting({ name, nodes, agents, pairs, nowMs }: ServerFacts): boolean {
  const { unavailableSinceMs = 0 } = readNodeState(name, nodes, agents);
  return pairs
    .flatMap(({ status }) => status?.sides ?? [])
    .flatMap(({ node, reportedAt }) => (node === name ? [Date.parse(reportedAt)] : []))
    .some((atMs) => atMs > unavailableSinceMs && elapsedSince(atMs, nowMs) <= UNRESPONSIVE_AFTER_MS);
}

/** The state of a replica proves no connection: a standby that has lost its primary may remain in `holding`. */
function hasLiveLink(facts: ServerFacts, vm: ProtectedVmView): boolean {
  const { links = [] } = findReport(facts, vm, findOtherNode(facts, vm) ?? "") ?? {};
  return links.some(({ alive }) => alive);
}

/** A server that is only cut off from the API server is not Ready either, and may still run VMs. */
export function findSignOfLife(facts: ServerFacts, { node, vms }: OldServer): string | undefined {
  const { name } = facts;
  if (isNodeReady(node)) {
    return `${name} is Ready`;
  }
  // The time of the failure is deleted with the Node.
  if (node !== undefined && isAgentReporting(facts)) {
    return `the agent on ${name} still reports`;
  }
  const store = findPairStore(facts);
  if (store?.peerNode === name && store.isPeerConnected) {
    return `${name} is still connected to the pair store on ${store.node}`;
  }
  const vm = vms.find((each) => hasReplicaThere(facts, each) && hasLiveLink(facts, each));
  return vm && `${name} is still connected to the replica of ${formatObjectName(vm)}`;
}

type Survivor = {
  /** Undefined if its node is not Ready. */
  readonly report: SideStatusView | undefined;
  readonly isOwner: boolean;
  /** Set if the VM's memory is in its QEMU. */
  readonly activity?: "running" | "paused" | undefined;
};

function viewSurvivor(facts: ServerFacts, vm: ProtectedVmView, node: string): Survivor {
  const [pair, report] = [findPairOf(facts, vm), findReport(facts, vm, node)];
  if (pair === undefined || report === undefined || summarizePair(pair).primary !== node) {
    return { report, isOwner: false };
  }
  const activity = report.state === "diverged" || mayBeSuperseded(facts, vm) ? "paused" : "running";
  return { report, isOwner: true, activity: isCopyInUse(pair, facts.nowMs) ? activity : undefined };
}

const findContent = ({ status }: ProtectedVmView, node: string): ReplicaContent | undefined =>
  status?.replicas?.find((replica) => replica.node === node)?.content;

export function evaluateVmNeed(facts: ServerFacts, server: OldServer, vm: ProtectedVmView): VmNeed {
  const node = findOtherNode(facts, vm) ?? "";
  const survivor = viewSurvivor(facts, vm, node);
  const content = findContent(vm, node);
  const base = { vm, node, content, isRunning: survivor.activity === "running", needsStart: false };
  const blocker = findVmBlocker(facts, server, vm);
  const settled = blocker === undefined ? evaluateSettled(base, survivor) : undefined;
  if (settled !== undefined) {
    return { ...base, ...settled };
  }
  if (base.isRunning || !isRecoverable(facts, server, base)) {
    const state = base.isRunning ? `runs on ${node}` : "is not recovered";
    return { ...base, tag: "blocked", summary: `${state}: ${blocker ?? explainVmState(vm)}` };
  }
  if (hasMovedToOtherSite(vm)) {
    return { ...base, tag: "blocked", summary: "is not recovered, because it was started at another site" };
  }
  return { ...base, ...evaluateStart(facts, base, survivor) };
}

/** For a VM that does not keep the server from being removed. Undefined if it is down all the same. */
function evaluateSettled(
  { vm, node }: Pick<VmNeed, "vm" | "node">,
  { activity }: Survivor,
): Pick<VmNeed, "tag" | "summary"> | undefined {
  if (activity !== undefined) {
    return activity === "running"
      ? { tag: "nothing", summary: `runs on ${node}` }
      : { tag: "quorum", summary: `is paused on ${node}, and continues once the quorum agrees` };
  }
  const summary = isStarting(vm) ? "is starting" : "is stopped, and stays so";
  return findVmState(vm) === "Stopped" ? { tag: "nothing", summary } : undefined;
}

const isStarting = ({ status }: ProtectedVmView): boolean => status?.power?.phase === "Starting";

/** False if a start cannot help, as when the other replica has lost its claims, or if a user has to choose between the replicas. */
function isRecoverable(facts: ServerFacts, server: OldServer, { vm, node }: Pick<VmNeed, "vm" | "node">): boolean {
  const [pair, verdict] = [findPairOf(facts, vm), decideReplicaDeletion(facts, vm)];
  if (verdict.tag === "refused" && ["OtherClaims", "Unusable"].includes(verdict.code)) {
    return false;
  }
  const needsHelp = findVmState(vm) !== "Stopped" || findSurvivorBlocker(facts, server, vm) !== undefined;
  const isUncontested = pair !== undefined && (!isContested(pair) || hasLostRecord(facts, vm, node));
  return [needsHelp, isUncontested, hasReplicaThere(facts, vm), isUp(facts, node), !findMigration(vm)].every(Boolean);
}

function evaluateStart(
  facts: ServerFacts,
  { vm, node, content }: Pick<VmNeed, "vm" | "node" | "content">,
  survivor: Survivor,
): Pick<VmNeed, "tag" | "summary"> & { readonly needsStart?: boolean } {
  const state = findVmState(vm);
  if (state !== "Down" && state !== "Stopped") {
    return { tag: "unknown", summary: `is in an Unknown state: ${explainVmState(vm)}` };
  }
  // Without its agent no copy is proven, so a current one would seem to need an override.
  if (!facts.agents.some((pod) => pod.spec?.nodeName === node && isWorkingAgent(pod))) {
    return { tag: "unknown", summary: `is in an Unknown state: ${node} has no ready agent` };
  }
  if (content === undefined) {
    return { tag: "unknown", summary: `is not running, and its copy on ${node} is Unknown` };
  }
  if (findOwnerBlocker(vm, { node }) !== undefined) {
    return { tag: "blocked", summary: `has NO usable copy on ${node}, which is ${formatContent(content)}` };
  }
  const needsStart = state === "Stopped" && !isStarting(vm);
  const subject = needsStart ? "is stopped, and is STARTED" : "is down";
  return mayStartUnaided(facts, { vm, node, content }, survivor)
    ? { tag: "quorum", needsStart, summary: `${subject}. It runs on ${node} once the quorum agrees` }
    : { tag: "override", needsStart, summary: subject };
}

function mayStartUnaided(
  facts: ServerFacts,
  { vm, node, content }: Pick<VmNeed, "vm" | "node"> & { readonly content: ReplicaContent },
  { report, isOwner }: Survivor,
): boolean {
  if (hasLostRecord(facts, vm, node)) {
    return false;
  }
  if (findVmState(vm) === "Down") {
    return isOwner || content.hasAllCommits === true || FAILOVER_STATES.includes(report?.state ?? "");
  }
  const verdict = decideReplicaDeletion(facts, vm);
  const isStartingInSync = isStarting(vm) && content.isCleanStop === true;
  return isStartingInSync || (verdict.tag === "refused" && verdict.code === "Uninspected");
}
