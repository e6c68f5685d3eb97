/** Reads the reports of nodes (api/node-report.ts) from the pods of their agents. */
import { NODE_PROBE_CONTAINER, type NodeReport, parseNodeReport } from "../../../api/node-report.ts";
import { type Pod } from "./cluster-objects.ts";

/** A node has two agents during an upgrade; the later probe counts. Agents of earlier releases have no report. */
export function findNodeReport(node: string, agents: readonly Pod[]): NodeReport | undefined {
  const message = agents
    .filter(({ spec }) => spec?.nodeName === node)
    .flatMap(({ status }) => status?.initContainerStatuses ?? [])
    .flatMap(({ name, state }) => (name === NODE_PROBE_CONTAINER ? (state?.terminated ?? []) : []))
    .toSorted((one, other) => (one.finishedAt ?? "").localeCompare(other.finishedAt ?? ""))
    .at(-1)?.message;
  return message === undefined ? undefined : parseNodeReport(message);
}

/**
 * Why no new replica may be placed on the node. Missing fallback trackers are no reason, because the dirty log needs nothing of
 * the node. Nor is an error under a seccomp filter: engines are privileged, and run without that filter.
 */
export function findProbeObstacle(node: string, agents: readonly Pod[]): string | undefined {
  const report = findNodeReport(node, agents);
  return report?.shim.error === undefined || report.hasSeccompFilter
    ? undefined
    : `engines cannot attach to QEMU there (${report.shim.error})`;
}
