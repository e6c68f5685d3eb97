/**
 * Detection of a launcher pod that has started without its secondary networks.
 *
 * After a reboot, the container runtime may start pods before Multus has written its configuration again. Such a pod never gets
 * its interfaces, and KubeVirt retries in it for minutes. Multus lists the interfaces in an annotation before any container starts.
 */
import { CREATED_BY_LABEL } from "../../../api/vmi-contract.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { type Json, readText, asObjects, type UncheckedList } from "../../../lib/json-merge.ts";
import type { PairSide } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { findCondition, type LauncherPod } from "../objects/cluster-objects.ts";

export const NETWORKS_ANNOTATION = "k8s.v1.cni.cncf.io/networks";
export const NETWORK_STATUS_ANNOTATION = "k8s.v1.cni.cncf.io/network-status";

const DELAY_MS_MIN = 15_000;
const DELAY_MS_MAX = 120_000;

export type MissingNetwork = { readonly message: string; readonly isReplacementDue: boolean };

/** A pod stays for as long as the problem had lasted before it, so the delay doubles without a stored count. */
export function findMissingNetwork(observed: Observed, { vmi, state }: PairSide): MissingNetwork | undefined {
  const pod = observed.launchers.find(({ metadata }) => metadata.labels?.[CREATED_BY_LABEL] === vmi?.metadata.uid);
  const missing = pod !== undefined && hasStarted(pod) ? findUnattached(pod) : undefined;
  if (pod === undefined || missing === undefined) {
    return undefined;
  }
  const createdMs = parseTime(pod.metadata.creationTimestamp);
  const changes = [state.node && findCondition(state.node, "Ready"), findReady(observed)];
  const lastedMs = createdMs - Math.max(...changes.map((each) => parseTime(each?.lastTransitionTime)));
  const delayMs = Math.min(Math.max(lastedMs, DELAY_MS_MIN), DELAY_MS_MAX);
  return {
    message: `its pod has started without the network ${missing}`,
    isReplacementDue: elapsedSince(createdMs, observed.nowMs) >= delayMs,
  };
}

const findReady = ({ previous }: Observed<"previous">): { readonly lastTransitionTime?: string } | undefined =>
  previous?.conditions?.find(({ type }) => type === "Ready");

const parseTime = (time: string | null | undefined): number => Date.parse(time ?? "") || 0;

/** The kubelet reports an address only when the whole sandbox is set up. */
const hasStarted = ({ status }: LauncherPod): boolean => (status?.podIP ?? "") !== "";

/** KubeVirt names the interface of each network. Multus before version 3.7 reports a network under another name. */
function findUnattached({ metadata: { namespace = "", annotations = {} } }: LauncherPod): string | undefined {
  const attached = parseList(annotations[NETWORK_STATUS_ANNOTATION]);
  const nameOf = (network: Json): string =>
    `${readText(network, "namespace") ?? namespace}/${readText(network, "name") ?? ""}`;
  const isAttached = (network: Json): boolean =>
    attached.some(
      (each) =>
        each["name"] === nameOf(network) ||
        (each["interface"] !== undefined && each["interface"] === network["interface"]),
    );
  const missing = parseList(annotations[NETWORKS_ANNOTATION]).find((network) => !isAttached(network));
  return missing && nameOf(missing);
}

function parseList(text = "[]"): readonly Json[] {
  try {
    return asObjects(JSON.parse(text) as UncheckedList<Json>);
  } catch {
    return [];
  }
}
