/** Doctor's check of which nodes must stay on now, by the rule that maintenance and replacement follow. */
import { isNodeReady } from "../../../cluster/core/objects/node-eligibility.ts";
import { evaluatePowerOff } from "../../core/power-off.ts";
import type { ClusterFacts } from "./facts.ts";
import { type Finding, note, ok } from "./findings.ts";

const CHECK = "PowerOff";
const LISTED_MAX = 3;

/** Other checks report the causes as problems, and also the facts that cannot be read. */
export function checkPowerOff({ nodes, pairs, pods, pairStore }: ClusterFacts): readonly Finding[] {
  if (nodes.tag !== "known" || pairs.tag !== "known" || pods.tag !== "known") {
    return [];
  }
  const findings = nodes.value.filter(isNodeReady).flatMap((node): readonly Finding[] => {
    const decision = evaluatePowerOff({ node, nodes: nodes.value, pairs: pairs.value, pods, pairStore }, "temporary");
    if (decision.tag === "unknown") {
      return [{ level: "unknown", check: CHECK, message: decision.message }];
    }
    return decision.tag === "refused" ? [note(CHECK, decision.message)] : [];
  });
  if (findings.length === 0) {
    return [ok(CHECK, "a maintenance can begin on any one node")];
  }
  const rest = findings.length - LISTED_MAX;
  return [
    ...findings.slice(0, LISTED_MAX),
    ...(rest > 0 ? [note(CHECK, `other nodes that must stay on: ${rest}`)] : []),
  ];
}
