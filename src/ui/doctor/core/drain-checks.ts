/** Warns of a drain that would wait forever after the VirtualMachine's protection ends (cluster/core/sides/released-vmi.ts). */
import { formatUnprotectCommand } from "../../../api/remedies.ts";
import { readText } from "../../../lib/json-merge.ts";
import { valueOr } from "../../../lib/known.ts";
import { encodeManifest } from "../../core/manifests.ts";
import type { ClusterFacts, GuestFacts } from "./facts.ts";
import { type Finding, warning } from "./findings.ts";

export function checkLaterDrain({ kubevirts }: ClusterFacts, { vm, virtualMachine }: GuestFacts): readonly Finding[] {
  if (virtualMachine.tag !== "known") {
    return [];
  }
  const asWritten = encodeManifest({ ...virtualMachine.value, apiVersion: "kubevirt.io/v1", kind: "VirtualMachine" });
  const own = readText(asWritten, "spec", "template", "spec", "evictionStrategy");
  const ofCluster = readText(valueOr(kubevirts, [])[0]?.spec, "configuration", "evictionStrategy");
  return (own ?? ofCluster) === "LiveMigrate"
    ? [
        warning(
          "Eviction",
          `${own === undefined ? "the cluster's" : "the VM's"} evictionStrategy is LiveMigrate: after its protection has ended, ` +
            "the VM cannot be live-migrated until it is restarted, and a drain of its node waits for that",
          `end its protection with a restart: ${formatUnprotectCommand(vm.metadata, "--restart")}`,
        ),
      ]
    : [];
}
