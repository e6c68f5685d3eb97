/** Agent health of a node, from the agent's pod and its latest report. */
import { isTrue } from "../../api/conditions.ts";
import { writeAge } from "../../lib/age.ts";
import { type Node } from "../../cluster/core/objects/object-views.ts";
import { type ShownPod } from "../../cluster/core/objects/pod-views.ts";
import { type ShownPair } from "../../cluster/core/objects/vm-views.ts";
import { componentOf } from "../../cluster/core/objects/workloads.ts";

type AgentSight = {
  /** Undefined where the user cannot see them. */
  readonly pods: readonly ShownPod[] | undefined;
  readonly pairs: readonly ShownPair[];
  readonly nowMs: number;
};

type AgentSummary = { readonly isWrong: boolean; readonly sentence: string };

export function summarizeAgent(node: Node, { pods, pairs, nowMs }: AgentSight): AgentSummary {
  const { isWrong, sentence } = judgeAgent(node, pods);
  const newestMs = pairs
    .flatMap(({ status }) => status?.sides ?? [])
    .filter((side) => side.node === node.metadata.name)
    .reduce((newest, { reportedAt }) => Math.max(newest, Date.parse(reportedAt)), 0);
  const report = newestMs > 0 ? ` It last reported ${writeAge(Math.max(0, nowMs - newestMs))} ago.` : "";
  return { isWrong, sentence: sentence + report };
}

function judgeAgent({ metadata, status }: Node, pods: AgentSight["pods"]): AgentSummary {
  // The pods of a node that is gone keep their last status for a while.
  if (!isTrue(status?.conditions, "Ready")) {
    return { isWrong: false, sentence: "The agent's state is unknown while the node is not ready." };
  }
  if (pods === undefined) {
    return { isWrong: false, sentence: "The agent's state cannot be read." };
  }
  const own = pods.filter((pod) => componentOf(pod) === "agent" && pod.spec?.nodeName === metadata.name);
  if (own.some((pod) => pod.metadata.deletionTimestamp === undefined && isTrue(pod.status?.conditions, "Ready"))) {
    return { isWrong: false, sentence: "Its agent is ready." };
  }
  // Nodes that are not meant for guests, such as those of the control plane, have no agent.
  return own.length === 0
    ? {
        isWrong: metadata.labels?.["kubevirt.io/schedulable"] === "true",
        sentence: "It has no agent, so it cannot host protected VMs.",
      }
    : { isWrong: true, sentence: "Its agent is not ready." };
}
