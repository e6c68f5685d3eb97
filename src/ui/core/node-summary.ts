/** Node summary: its primaries and standbys, and the impact of its failure. */
import { isTrue } from "../../api/conditions.ts";
import { findMaintenance, type Maintenance } from "../../cluster/core/objects/maintenance.ts";
import type { SummarizedVm } from "./protection-summary.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { warnOfUnknown } from "./vm-state.ts";

export type NodeSummary = {
  readonly node: Node;
  readonly isReady: boolean;
  readonly maintenance: Maintenance | undefined;
  /** `NAMESPACE/NAME` of the guests that run there, and of those whose standby is there. */
  readonly running: readonly string[];
  readonly standingBy: readonly string[];
  /** The impact of losing the node. */
  readonly sentence: string;
};

const LISTED_MAX = 3;

export function summarizeNode(node: Node, vms: readonly SummarizedVm[]): NodeSummary {
  const { name } = node.metadata;
  const listNames = (of: readonly SummarizedVm[]): readonly string[] =>
    of.map(({ vm: { metadata } }) => `${metadata.namespace ?? ""}/${metadata.name}`).toSorted();
  const here = vms.filter(({ vm }) => vm.status?.primary?.node === name);
  const stopping = listNames(here.filter(({ summary }) => summary.tone !== "good"));
  return {
    node,
    isReady: isTrue(node.status?.conditions, "Ready"),
    maintenance: findMaintenance(node),
    running: listNames(here),
    standingBy: listNames(vms.filter(({ vm }) => vm.status?.standby?.node === name)),
    sentence: warnOfUnknown(here.map(({ vm }) => vm)) ?? formatLoss(here.length, stopping),
  };
}

function formatLoss(runningCount: number, stopping: readonly string[]): string {
  if (runningCount === 0) {
    return "No VM would stop if it failed now.";
  }
  if (stopping.length === 0) {
    return `If it fails now, ${runningCount === 1 ? "its VM fails" : `all ${runningCount} VMs fail`} over.`;
  }
  const rest = stopping.length - LISTED_MAX;
  const names = `${stopping.slice(0, LISTED_MAX).join(", ")}${rest > 0 ? ` and ${rest} more` : ""}`;
  return `If it fails now, ${stopping.length} of ${runningCount} VMs would stop: ${names}.`;
}
