/**
 * Finds the nodes that hold a VM's only complete copy. The other node's copy counts only if it is proven: it is current, and its
 * agent is up. So when the reports prove nothing, both nodes are listed.
 */
import { type CopyEvidence, evaluateCopy } from "./copy-state.ts";
import type { ClusterNode, PairReport, Pod } from "../objects/cluster-objects.ts";
import { listNodesOf } from "../objects/neighbours.ts";
import { isNodeReady, isWorkingAgent } from "../objects/node-eligibility.ts";
import { listLatestReports, type PairLike, summarizePair } from "../objects/pair-summary.ts";
import { PRIMARY_REPORT_AGE_MAX_MS } from "./stale-report.ts";
import { isColdState } from "./pair-view.ts";

export type OnlyCopy = { readonly node: string; readonly state: "Running" | "Stopped" };

type NodeFacts = { readonly nodes: readonly ClusterNode[]; readonly agents: readonly Pod[] };

export function listOnlyCopies(pair: PairLike, facts: NodeFacts, nowMs: number): readonly OnlyCopy[] {
  const { nodes, primary, isRedundant } = summarizePair(pair);
  const evidence = readEvidence(pair, nowMs);
  // An unknown copy is no substitute for the other one, but may itself be the only one.
  const proven = listProven(pair, evidence, facts);
  return nodes
    .filter((node) => evaluateCopy(node, evidence) !== "unusable")
    .filter((node) => proven.every((other) => other === node))
    .map((node) => ({ node, state: primary === undefined && isRedundant ? "Stopped" : "Running" }));
}

export const listProvenCopies = (pair: PairLike, facts: NodeFacts, nowMs: number): readonly string[] =>
  listProven(pair, readEvidence(pair, nowMs), facts);

/** True if a recent report shows that the VM runs, so that an engine has the volumes of each proven copy open. */
export const isCopyInUse = (pair: PairLike, nowMs: number): boolean =>
  ["inSync", "alone"].includes(readEvidence(pair, nowMs).run);

const listProven = (pair: PairLike, evidence: CopyEvidence, facts: NodeFacts): readonly string[] =>
  listNodesOf(pair).filter((node) => evaluateCopy(node, evidence) === "current" && isUp(node, facts));

function readEvidence(pair: PairLike, nowMs: number): CopyEvidence {
  const { primary, isRedundant } = summarizePair(pair);
  const latest = listLatestReports(pair);
  const isStopped = primary === undefined && isRedundant;
  const report = latest.find(({ node }) => node === primary);
  return {
    reports: pair.status?.sides ?? [],
    term: latest[0]?.term ?? 0,
    owner: primary ?? latest.find(({ primaryNode }) => primaryNode !== undefined)?.primaryNode,
    run: isStopped ? "off" : readRun(report, isRedundant, nowMs),
  };
}

function readRun(primary: PairReport | undefined, isInSync: boolean, nowMs: number): CopyEvidence["run"] {
  if (primary === undefined || nowMs - Date.parse(primary.reportedAt) > PRIMARY_REPORT_AGE_MAX_MS) {
    return "unreported";
  }
  if (isColdState(primary.state)) {
    return "off";
  }
  return isInSync ? "inSync" : "alone";
}

const isUp = (name: string, { nodes, agents }: NodeFacts): boolean =>
  isNodeReady(nodes.find(({ metadata }) => metadata.name === name)) &&
  agents.some((pod) => pod.spec?.nodeName === name && isWorkingAgent(pod));
