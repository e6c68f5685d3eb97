/**
 * Detection of KubeVirt's changed block tracking. From a VirtualMachine's next start on, it puts a qcow2 overlay on each volume,
 * and the hook refuses those. VMIs without a VirtualMachine never get it.
 *
 * https://github.com/kubevirt/kubevirt/blob/main/pkg/storage/cbt/cbt.go
 */
import type { V1VirtualMachine } from "@kubevirt-ui-ext/kubevirt-api/kubevirt";
import type { GuestBlocker } from "../../../api/guest-blockers.ts";
import { isJson, asObjects, asObject, asText } from "../../../lib/json-merge.ts";
import type { Labels } from "./placement-rule.ts";
import { formatSelector, matchesLabelSelector } from "./selectors.ts";
import type { KubeVirt } from "./object-views.ts";
import type { Unchecked } from "../../../api/kube-types.ts";

/** Either may be unreadable, which leaves the VirtualMachine's status. */
export type TrackingSettings = {
  readonly kubevirt?: Pick<KubeVirt, "spec"> | undefined;
  readonly namespaceLabels?: Labels | undefined;
};

type TrackedVm = Unchecked<V1VirtualMachine> | undefined;

const SELECTORS = "changedBlockTrackingLabelSelectors";
const TRACKED_VOLUMES = ["persistentVolumeClaim", "dataVolume", "hostDisk"] as const;
const ACTIVE_STATES = ["Initializing", "Enabled", "PendingRestart"];

export function listChangedBlockBlockers(
  virtualMachine: TrackedVm,
  settings: TrackingSettings,
): readonly GuestBlocker[] {
  const volumes = asObjects(virtualMachine?.spec?.template?.spec?.volumes);
  const isAffected = volumes.some((volume) => TRACKED_VOLUMES.some((kind) => isJson(volume[kind])));
  const cause = isAffected ? findCause(virtualMachine, settings) : undefined;
  if (cause === undefined) {
    return [];
  }
  return [
    {
      code: "DiskNotRaw",
      severity: "refused",
      field: "spec.volumes",
      message: `KubeVirt's changed block tracking starts it with qcow2 overlays, which cannot be replicated (${cause})`,
      remedy:
        `change its labels, those of its namespace, or spec.configuration.${SELECTORS} of the KubeVirt resource, so that ` +
        "neither selector matches, and restart it if it already runs with tracking",
    },
  ];
}

function findCause(virtualMachine: TrackedVm, { kubevirt, namespaceLabels }: TrackingSettings): string | undefined {
  const configuration = kubevirt?.spec?.configuration;
  const isGateOn = configuration?.developerConfiguration?.featureGates?.includes("IncrementalBackup") === true;
  const candidates = [
    ["virtualMachineLabelSelector", asObject(virtualMachine?.metadata?.labels) as Labels],
    ["namespaceLabelSelector", namespaceLabels],
  ] as const;
  const [match] = candidates.flatMap(([name, labels]) => {
    const selector = configuration?.[SELECTORS]?.[name];
    return labels !== undefined && matchesLabelSelector(labels, selector)
      ? [`${name} ${formatSelector(selector)}`]
      : [];
  });
  if (isGateOn && match !== undefined) {
    return `it matches ${match}`;
  }
  const state = asText(virtualMachine?.status?.changedBlockTracking?.state) ?? "";
  // KubeVirt does not update the status of its VMs when the feature gate is enabled.
  const isActive = ACTIVE_STATES.includes(state) || (isGateOn && state === "IncrementalBackupFeatureGateDisabled");
  return isActive ? `status.changedBlockTracking.state is ${state}` : undefined;
}
