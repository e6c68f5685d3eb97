/**
 * Drain handling for VMIs that keep running after their VirtualMachine was released. Until a restart they keep the
 * eviction strategy External, so KubeVirt blocks evictions and waits for another controller, and the shim in QEMU
 * prevents live migration.
 */
import { formatReleasedRestart } from "../../../api/remedies.ts";
import { GUEST_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { isFinal, isTerminating, type Vmi } from "../objects/cluster-objects.ts";

/** Returns the guest that a released VMI belonged to, or undefined for any other VMI. */
export function findFormerGuest({ metadata }: Vmi): string | undefined {
  return metadata.labels?.[GUEST_LABEL] === undefined ? metadata.annotations?.[vmiAnnotations.guest] : undefined;
}

export const isDrained = (vmi: Vmi): boolean =>
  (vmi.status?.evacuationNodeName ?? "") !== "" && !isTerminating(vmi) && !isFinal(vmi);

export type DrainDecision =
  /** Delete the VMI, as in a normal eviction. KubeVirt restarts it elsewhere if its run strategy requires. */
  | { readonly tag: "end" }
  /** The eviction strategy forbids stopping the VM. */
  | { readonly tag: "wait"; readonly message: string }
  /** An external controller moves the VM. */
  | { readonly tag: "none" };

/** `strategy` is the VirtualMachine's eviction strategy, or else the cluster's. KubeVirt's default is None. */
export function decideDrain({ metadata }: Vmi, strategy = "None"): DrainDecision {
  switch (strategy) {
    case "External":
      return { tag: "none" };
    case "LiveMigrate": {
      const message =
        `the drain waits for ${metadata.name}: it was protected by Twinrun when it was started, and cannot be live-migrated ` +
        `before it is restarted once (${formatReleasedRestart(metadata)})`;
      return { tag: "wait", message };
    }
    default:
      return { tag: "end" };
  }
}
