/** The node selectors and the affinity that virt-controller derives from a VMI's CPU model and features; pure. */
import { type Json, mergeJson, readObjects } from "../../../../src/lib/json-merge.ts";
import type { Vmi } from "./vmi.ts";

export const isNamedModel = (model: string | undefined): model is string =>
  model !== undefined && model !== "host-model" && model !== "host-passthrough";

const listFeatureLabels = ({ spec }: Vmi, wanted: string): readonly string[] =>
  (spec.domain.cpu?.features ?? [])
    .filter(({ policy = "require" }) => policy === wanted)
    .map(({ name }) => `cpu-feature.node.kubevirt.io/${name}`);

/** A model counts only where the node has all of its features, even if it is the node's host model. */
export function encodeCpuSelector(vmi: Vmi): Record<string, string> {
  const model = vmi.spec.domain.cpu?.model;
  const models = isNamedModel(model) ? [`cpu-model.node.kubevirt.io/${model}`] : [];
  return Object.fromEntries([...models, ...listFeatureLabels(vmi, "require")].map((label) => [label, "true"]));
}

/** The VMI's affinity, with the forbidden labels added to each of its terms. */
export function encodeCpuAffinity(vmi: Vmi): Json | undefined {
  const affinity = vmi.spec.affinity as Json | undefined;
  const isHostModel = (vmi.spec.domain.cpu?.model ?? "host-model") === "host-model";
  const keys = [
    ...(isHostModel ? ["node-labeller.kubevirt.io/obsolete-host-model"] : []),
    ...listFeatureLabels(vmi, "forbid"),
  ];
  if (keys.length === 0) {
    return affinity;
  }
  const required = "requiredDuringSchedulingIgnoredDuringExecution";
  const terms = readObjects(affinity, "nodeAffinity", required, "nodeSelectorTerms");
  const nodeSelectorTerms = (terms.length === 0 ? [{}] : terms).map((term) => ({
    ...term,
    matchExpressions: [
      ...readObjects(term, "matchExpressions"),
      ...keys.map((key) => ({ key, operator: "DoesNotExist" })),
    ],
  }));
  return mergeJson(affinity ?? {}, { nodeAffinity: { [required]: { nodeSelectorTerms } } });
}
