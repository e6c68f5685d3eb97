/** The CPU model and features that the spec of a VMI requests. */
import { type Json, mergeJson, asText, asObjects } from "../../../lib/json-merge.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";
import type { KubeVirt } from "./object-views.ts";

export const readCpuModel = (instanceSpec: InstanceSpec): string | undefined => asText(instanceSpec.domain?.cpu?.model);

/** False for `host-model`, which is also the default, and `host-passthrough`. */
export const isNamedCpuModel = (model: string | undefined): boolean =>
  model !== undefined && !model.startsWith("host-");

/** KubeVirt takes a feature without a policy as required. */
export function listRequestedFeatures(instanceSpec: InstanceSpec, ...policies: readonly string[]): readonly string[] {
  return asObjects(instanceSpec.domain?.cpu?.features)
    .filter((feature) => policies.includes(asText(feature.policy) ?? "require"))
    .flatMap((feature) => asText(feature.name) ?? []);
}

/** The model that KubeVirt's own resource gives to every VMI that names none. */
export const readDefaultCpuModel = (kubevirt: KubeVirt | undefined): string | undefined =>
  asText(kubevirt?.spec?.configuration?.cpuModel);

/** KubeVirt has no models on arm64, and ignores the default there. */
export function applyDefaultCpuModel(instanceSpec: InstanceSpec, model: string | undefined): Json {
  const applies = readCpuModel(instanceSpec) === undefined && instanceSpec.architecture !== "arm64";
  return model !== undefined && applies ? mergeJson(instanceSpec, { domain: { cpu: { model } } }) : instanceSpec;
}
