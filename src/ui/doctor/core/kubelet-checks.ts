/** Doctor's checks of what a node's kubelet reports: graceful node shutdown, and the file systems of VMs' volumes. */
import { type Json, readObject, readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import type { Known } from "../../../lib/known.ts";
import { type Finding, ok, unknownFinding, warning } from "./findings.ts";
import { checkHost, type HostFacts } from "./host-checks.ts";

/** The responses to /configz and /stats/summary, and what the node has reported to the API server. */
export type KubeletFacts = { readonly config: Known<Json>; readonly stats: Known<Json>; readonly host: HostFacts };

export function checkKubelet(facts: KubeletFacts | undefined): readonly Finding[] {
  if (facts === undefined) {
    return [];
  }
  const { config, stats } = facts;
  return [
    config.tag === "known"
      ? checkShutdown(readObject(config.value, "kubeletconfig"))
      : unknownFinding("NodeShutdown", config, "configuration of the kubelet"),
    ...(stats.tag === "known"
      ? checkFileSystems(stats.value)
      : [unknownFinding("VolumeFileSystem", stats, "volume report of the kubelet")]),
    ...checkHost(facts.host),
  ];
}

/** VMs and the critical pods, which include the agent and the quorum, each need a part of the period. */
function checkShutdown(config: Json): Finding {
  const [total = "0s", critical = "0s"] = ["shutdownGracePeriod", "shutdownGracePeriodCriticalPods"].map((field) =>
    readText(config, field),
  );
  const hasPeriods =
    (critical !== "0s" && critical !== total) || readObjects(config, "shutdownGracePeriodByPodPriority").length > 0;
  return hasPeriods && readPath(config, "featureGates", "GracefulNodeShutdown") !== false
    ? ok("NodeShutdown", "graceful node shutdown is configured")
    : warning(
        "NodeShutdown",
        "the kubelet does not stop both the VMs and Twinrun before a shutdown, so a reboot without a drain can kill them",
        "set shutdownGracePeriod: 180s and shutdownGracePeriodCriticalPods: 60s in the kubelet's configuration, and " +
          "InhibitDelayMaxSec=180 in /etc/systemd/logind.conf.d/zz-kubelet.conf; then restart systemd-logind and the kubelet",
      );
}

/** The kubelet reports no hostPath or Block volumes. */
function checkFileSystems(stats: Json): readonly Finding[] {
  const volumes = readObjects(stats, "pods")
    .filter((pod) => readText(pod, "podRef", "name")?.startsWith("virt-launcher-") === true)
    .flatMap((pod) => readObjects(pod, "volume"))
    // The state of a TPM or of UEFI does not grow.
    .filter((volume) => readText(volume, "pvcRef", "name")?.startsWith("persistent-state-for-") === false);
  const evicting = [readObject(stats, "node", "fs"), readObject(stats, "node", "runtime", "imageFs")];
  const [shared, ...more] = volumes.filter((volume) => evicting.some((each) => isSameFileSystem(volume, each)));
  if (shared === undefined) {
    return volumes.length === 0
      ? []
      : [ok("VolumeFileSystem", "the kubelet reports no VM volume on its own file system")];
  }
  const claim = ["namespace", "name"].map((field) => readText(shared, "pvcRef", field)).join("/");
  return [
    warning(
      "VolumeFileSystem",
      `the kubelet's file system has the volume ${claim}${more.length === 0 ? "" : ` and ${more.length} more`}: ` +
        "when it fills up, the kubelet evicts VMs, and both replicas fill theirs at the same time",
      "stop the node's VMs, and move their volumes to a file system of their own; on k3s, then mount it at /var/lib/rancher/k3s/storage",
    ),
  ];
}

/** The kubelet names no devices, and measures the free space of volumes at other times than its own. */
function isSameFileSystem(one: Json, other: Json): boolean {
  const differenceBytes = Math.abs(Number(one["availableBytes"]) - Number(other["availableBytes"]));
  return one["capacityBytes"] === other["capacityBytes"] && differenceBytes <= Number(one["capacityBytes"]) / 100;
}
