/** CPU check of a VM that is about to be protected: the CPU that the operator will choose, and what the VM loses by it. */
import type { CommonCpu } from "../../../cluster/core/objects/common-cpu.ts";
import { formatCpuSummary, summarizeCpu } from "../../../cluster/core/objects/cpu-summary.ts";
import { readCpuModel } from "../../../cluster/core/objects/requested-cpu.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { type Finding, note, warning } from "./findings.ts";

/** Named in the message, because a model's name does not say whether the VM has them. */
const NOTABLE_FEATURES = ["vmx", "svm", "md-clear", "spec-ctrl", "ibpb"];

/** The message holds for live protection too, where the VM keeps the CPU that it runs with until then. */
export function checkCpu(
  instanceSpec: Json,
  cpu: CommonCpu,
  [first, second]: readonly [string, string],
): readonly Finding[] {
  const summary = summarizeCpu(cpu);
  if (summary === undefined) {
    return [];
  }
  const notable = NOTABLE_FEATURES.filter((name) => cpu.cpuFeatures?.includes(name) === true);
  const shared =
    notable.length === 0 ? "" : `; it keeps the features that both nodes have, including ${notable.join(", ")}`;
  const passthrough = readCpuModel(instanceSpec) === "host-passthrough" ? "; this model replaces host-passthrough" : "";
  const message = `from its next start the VM's CPU is ${formatCpuSummary(summary)}${shared}${passthrough}`;
  return summary.lostModel === undefined && summary.lostFeatures === undefined
    ? [note("Cpu", message)]
    : [
        warning(
          "Cpu",
          message,
          `if the VM needs the whole CPU of ${first}, choose a node with the same CPU in place of ${second}`,
        ),
      ];
}
