/** Agent health of a node, from the agent's pod and its latest report. */
import { isTrue } from "../../api/conditions.ts";
import { formatAge } from "../../lib/age.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import type { GuestPairView } from "../../cluster/core/objects/vm-views.ts";
import { componentOf } from "../../cluster/core/objects/workloads.ts";

type AgentInputs = {
  /** Undefined where the user cannot see them. */
  readonly pods: readonly PodView[] | undefined;
  readonly pairs: readonly GuestPairView[];
  readonly nowMs: number;
};

type AgentSummary = { readonly hasProblem: boolean; readonly sentence: string };

export function summarizeAgent(node: Node, { pods, pairs, nowMs }: AgentInputs): AgentSummary {
  const { hasProblem, sentence } = evaluateAgent(node, pods);
  const newestMs = pairs
    .flatMap(({ status }) => status?.sides ?? [])
    .filter((side) => side.node === node.metadata.name)
    .reduce((newest, { reportedAt }) => Math.max(newest, Date.parse(reportedAt)), 0);
  const report = newestMs > 0 ? ` It last reported ${formatAge(Math.max(0, nowMs - newestMs))} ago.` : "";
  return { hasProblem, sentence: sentence + report };
}

function evaluateAgent({ metadata, status }: Node, pods: AgentInputs["pods"]): AgentSummary {
  // The pods of a node that is gone keep their last status for a while.
  if (!isTrue(status?.conditions, "Ready")) {
    return { hasProblem: false, sentence: "The agent's state is unknown while the node is not ready." };
  }
  if (pods === undefined) {
    return { hasProblem: false, sentence: "The agent's state cannot be read." };
  }
  const own = pods.filter((pod) => componentOf(pod) === "agent" && pod.spec?.nodeName === metadata.name);
  if (own.some((pod) => pod.metadata.deletionTimestamp === undefined && isTrue(pod.status?.conditions, "Ready"))) {
    return { hasProblem: false, sentence: "Its agent is ready." };
  }
  // Nodes that are not meant for guests, such as those of the control plane, have no agent.
  return own.length === 0
    ? {
        hasProblem: metadata.labels?.["kubevirt.io/schedulable"] === "true",
        sentence: "It has no agent, so it cannot host protected VMs.",
      }
    : { hasProblem: true, sentence: "Its agent is not ready." };
}
