/**
 * Hardware information on a Node: node-problem-detector's conditions and the annotation of ignored parts. The operator
 * reads them, so agents need no permission to read nodes.
 */
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { IGNORE_HARDWARE_ANNOTATION } from "../../../api/requests.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { HARDWARE_CODES, isIgnoredPart, rankHardwareFaults } from "../faults/hardware-faults.ts";
import type { ClusterNode } from "./cluster-objects.ts";

/** The kernel hangs, or the firmware reports a fatal error: neither clears by itself. */
const PREDICTIVE_CONDITIONS = ["KernelDeadlock", "CperHardwareErrorFatal"];
/** These are set for any mount, also for the volume of another pod, and stay set. */
const MOUNT_CONDITIONS = ["ReadonlyFilesystem", "XfsShutdown"];
/** The detector's other conditions, and those of plugins that are named in the same way. */
const OTHER_CONDITIONS = /^(Frequent|Corrupt)\w{1,80}$|^\w{1,80}(Problem|Unhealthy)$/;

const IGNORED_MAX = 32;

export const isNodeProblem = ({ type, status }: { readonly type: string; readonly status: string }): boolean =>
  status === "True" &&
  (PREDICTIVE_CONDITIONS.includes(type) || MOUNT_CONDITIONS.includes(type) || OTHER_CONDITIONS.test(type));

export function readIgnoredParts(node: Pick<ClusterNode, "metadata"> | undefined): readonly string[] {
  const names = (node?.metadata.annotations?.[IGNORE_HARDWARE_ANNOTATION] ?? "").split(",").map((name) => name.trim());
  return names.filter((name) => name !== "" && name.length <= 253).slice(0, IGNORED_MAX);
}

/** Merges the agent's `reported` faults with the node's conditions, and drops ignored parts. */
export function listNodeFaults(
  node: ClusterNode | undefined,
  reported: readonly HardwareFault[] = [],
): readonly HardwareFault[] {
  const ignored = readIgnoredParts(node);
  const all = [...reported, ...(node === undefined ? [] : listProblems(node))];
  return rankHardwareFaults(all.filter(({ part }) => !isIgnoredPart(part, ignored)));
}

function listProblems({ metadata, status }: ClusterNode): readonly HardwareFault[] {
  return (status?.conditions ?? []).filter(isNodeProblem).map(({ type, lastTransitionTime }) => {
    const code = PREDICTIVE_CONDITIONS.includes(type) ? "NodeFailing" : "NodeProblem";
    const sinceMs = Date.parse(lastTransitionTime ?? "");
    return {
      node: metadata.name,
      part: `condition/${type}`,
      code,
      message: `the condition ${type} of the node is True`,
      since: encodeTime(Number.isNaN(sinceMs) ? 0 : sinceMs),
      ...HARDWARE_CODES[code],
    };
  });
}
