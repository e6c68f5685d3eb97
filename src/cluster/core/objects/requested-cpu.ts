/** The CPU model and features that the spec of a VMI requests. */
import { type Json, mergeJson, readObjects, readText } from "../../../lib/json-merge.ts";

/** KubeVirt takes an empty string as not set. */
function readSetting(value: unknown, ...path: readonly string[]): string | undefined {
  const text = readText(value, ...path);
  return text === "" ? undefined : text;
}

export const readCpuModel = (instanceSpec: Json): string | undefined =>
  readSetting(instanceSpec, "domain", "cpu", "model");

/** False for `host-model`, which is also the default, and `host-passthrough`. */
export const isNamedCpuModel = (model: string | undefined): boolean =>
  model !== undefined && !model.startsWith("host-");

/** KubeVirt takes a feature without a policy as required. */
export function listRequestedFeatures(instanceSpec: Json, ...policies: readonly string[]): readonly string[] {
  return readObjects(instanceSpec, "domain", "cpu", "features")
    .filter((feature) => policies.includes(readSetting(feature, "policy") ?? "require"))
    .flatMap((feature) => readText(feature, "name") ?? []);
}

/** The model that KubeVirt's own resource gives to every VMI that names none. */
export const readDefaultCpuModel = (kubevirt: unknown): string | undefined =>
  readSetting(kubevirt, "spec", "configuration", "cpuModel");

/** KubeVirt has no models on arm64, and ignores the default there. */
export function applyDefaultCpuModel(instanceSpec: Json, model: string | undefined): Json {
  const applies = readCpuModel(instanceSpec) === undefined && instanceSpec["architecture"] !== "arm64";
  return model !== undefined && applies ? mergeJson(instanceSpec, { domain: { cpu: { model } } }) : instanceSpec;
}
