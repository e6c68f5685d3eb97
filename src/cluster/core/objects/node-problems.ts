/**
 * What a Node says of its hardware: the conditions that node-problem-detector sets, and the parts that a person has it ignore. The
 * operator reads them, so that agents need no right to read nodes.
 */
import { type HardwareFault } from "../../../api/hardware-fault.ts";
import { IGNORE_HARDWARE_ANNOTATION } from "../../../api/requests.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { HARDWARE_CODES, isIgnoredPart, rankHardwareFaults } from "../faults/hardware-faults.ts";
import { type ClusterNode } from "./cluster-objects.ts";

/** The kernel hangs, or the firmware reports a fatal error: neither passes by itself. */
const PREDICTING = ["KernelDeadlock", "CperHardwareErrorFatal"];
/** These are set for any mount, also for the volume of another pod, and stay set. */
const OF_ANY_MOUNT = ["ReadonlyFilesystem", "XfsShutdown"];
/** Its other conditions, and those of plugins that are named in the same way. */
const OTHERS = /^(Frequent|Corrupt)\w{1,80}$|^\w{1,80}(Problem|Unhealthy)$/;

const IGNORED_MAX = 32;

export const isNodeProblem = ({ type, status }: { readonly type: string; readonly status: string }): boolean =>
  status === "True" && (PREDICTING.includes(type) || OF_ANY_MOUNT.includes(type) || OTHERS.test(type));

export function readIgnoredParts(node: Pick<ClusterNode, "metadata"> | undefined): readonly string[] {
  const names = (node?.metadata.annotations?.[IGNORE_HARDWARE_ANNOTATION] ?? "").split(",").map((name) => name.trim());
  return names.filter((name) => name !== "" && name.length <= 253).slice(0, IGNORED_MAX);
}

/** What the node's agent has `reported` and what its conditions say, without what is to be ignored. */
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
    const code = PREDICTING.includes(type) ? "NodeFailing" : "NodeProblem";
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
