/** Errors that a kubelet reports only as events, while the pod's status says ContainerCreating. */
import { readText } from "../../lib/json-merge.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";

export const POD_WARNINGS = "type=Warning,involvedObject.kind=Pod";

const REASONS = ["FailedCreatePodSandBox", "NetworkNotReady", "FailedAttachVolume", "FailedMount", "FailedMapVolume"];
const MESSAGE_LENGTH_MAX = 600;

/** Empty for an event that does not matter, because a cluster can have many. */
export type PodWarning = {
  readonly podUid?: string | undefined;
  readonly at?: string | undefined;
  readonly message?: string;
};

export function trimPodWarning(event: KubeObject): PodWarning {
  const reason = readText(event, "reason") ?? "";
  if (!REASONS.includes(reason) || readText(event, "involvedObject", "name")?.startsWith("virt-launcher-") !== true) {
    return {};
  }
  // The runtime and Multus wrap the cause in ids that change with each attempt, and in their whole configuration.
  const cause = (readText(event, "message") ?? "")
    .replace(/^.*(sandbox "\w+"|ERRORED): /s, "")
    .replace(/': StdinData: .*/s, "");
  return {
    podUid: readText(event, "involvedObject", "uid"),
    at: readText(event, "lastTimestamp") ?? event.metadata.creationTimestamp,
    message: `${reason}: ${cause.trim().slice(0, MESSAGE_LENGTH_MAX)}`,
  };
}

export const findLatestWarning = (warnings: readonly PodWarning[]): string | undefined =>
  warnings.toSorted((left, right) => (left.at ?? "").localeCompare(right.at ?? "")).at(-1)?.message;
