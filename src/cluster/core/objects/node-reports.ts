/** Reads the reports of nodes (api/node-report.ts) from the pods of their agents. */
import { NODE_PROBE_CONTAINER, type NodeReport, parseNodeReport } from "../../../api/node-report.ts";
import type { Pod } from "./cluster-objects.ts";

/** A node has two agents during an upgrade; the later probe counts. */
export function findNodeReport(node: string, agents: readonly Pod[]): NodeReport | undefined {
  const message = agents
    .filter(({ spec }) => spec?.nodeName === node)
    .flatMap(({ status }) => status?.initContainerStatuses ?? [])
    .flatMap(({ name, state }) => (name === NODE_PROBE_CONTAINER ? (state?.terminated ?? []) : []))
    .toSorted((left, right) => (left.finishedAt ?? "").localeCompare(right.finishedAt ?? ""))
    .at(-1)?.message;
  return message === undefined ? undefined : parseNodeReport(message);
}

/**
 * Returns the probe failure that blocks new replicas on the node. Missing fallback trackers do not count, because the
 * dirty log has no node requirements. Nor does an error under a seccomp filter, because engines are privileged and run
 * without it.
 */
export function findProbeBlocker(node: string, agents: readonly Pod[]): string | undefined {
  const report = findNodeReport(node, agents);
  return report?.shim.error === undefined || report.hasSeccompFilter
    ? undefined
    : `engines cannot attach to QEMU there (${report.shim.error})`;
}
