/**
 * Decides whether a replica's volumes have the VM's last writes. Consistent content alone does not show that: it may be of any
 * earlier time, also on a standby that is still receiving the VM's memory.
 */
import type { PairReport } from "../objects/cluster-objects.ts";
import { type PairSide, type PairView, peerOf } from "./pair-view.ts";
import { findOwnerSide, findRunningSide, isStopRequested } from "./power-view.ts";

/**
 * - `current`: proven to have them.
 * - `outdated`: it was not in sync to the end, or lacks a restore, so only a resync or a person can make it current.
 * - `unusable`: Empty or Inconsistent, so that its engine would not boot it.
 * - `unknown`: the reports prove none of these. Agents before 0.3.0 report no content, nor does an engine that has just started.
 */
export type CopyState = "current" | "outdated" | "unusable" | "unknown";

export type CopyEvidence = {
  readonly reports: readonly PairReport[];
  readonly term: number;
  readonly owner: string | undefined;
  /** How the owner runs the VM; `unreported` if it may, but no recent report shows that. */
  readonly run: "inSync" | "alone" | "off" | "unreported";
};

export function evaluateCopy(node: string, evidence: CopyEvidence): CopyState {
  const { reports, owner, run } = evidence;
  if (node === owner && (run === "inSync" || run === "alone")) {
    return "current";
  }
  const report = reports.find((each) => each.node === node);
  if (report?.content !== undefined && report.content.state !== "Consistent") {
    return "unusable";
  }
  return run === "alone" ? "outdated" : evaluateReport(report, evidence);
}

function evaluateReport(report: PairReport | undefined, evidence: CopyEvidence): CopyState {
  const { owner, run } = evidence;
  if (report?.snapshots?.isIncomplete === true) {
    return "outdated";
  }
  if (report?.content === undefined || run === "unreported") {
    return "unknown";
  }
  return report.node === owner || run === "inSync" ? "current" : evaluateStoppedStandby(report, evidence);
}

/** A standby that was down retains its clean stop while the owner runs the VM again. The owner drops its own when it boots. */
function evaluateStoppedStandby(report: PairReport, { reports, owner, term }: CopyEvidence): CopyState {
  if (report.content?.isCleanStop !== true || report.term !== term) {
    return "outdated";
  }
  return reports.find(({ node }) => node === owner)?.content?.isCleanStop === true ? "current" : "unknown";
}

/** Evaluates whether a side has the VM's data. Before the first start, the side that is to boot it does, even on blank volumes. */
export function evaluateSideCopy(view: PairView, side: PairSide): CopyState {
  if (view.isNew) {
    return side.isOrigin ? "current" : "outdated";
  }
  const running = findRunningSide(view);
  const whileRunning = view.isInSync ? "inSync" : "alone";
  return evaluateCopy(side.node, {
    reports: view.sides.flatMap(({ report }) => report ?? []),
    term: view.term,
    owner: (running ?? findOwnerSide(view)).node,
    run: running === undefined ? "off" : whileRunning,
  });
}

/** Finds the standby that boots the VM without a request, if the owner does not. A requested start has its own rules. */
export function findBootingStandby(view: PairView): PairSide | undefined {
  const peer = peerOf(view, findOwnerSide(view));
  const isDown = findRunningSide(view) === undefined && !isStopRequested(view) && view.notes.coldStart === undefined;
  return isDown && peer.report?.content?.hasAllCommits === true ? peer : undefined;
}
