/**
 * Drains of instances that run on after their VirtualMachine was given back. Until its restart such an instance is as Twinrun made
 * it: with the eviction strategy External KubeVirt refuses every eviction and waits for somebody to move the guest, and with the
 * shim in its QEMU the guest cannot be live-migrated.
 */
import { GUEST_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { isFinal, isGoing, type Vmi } from "../objects/cluster-objects.ts";

/** The guest as whose side the instance was made; undefined for one that was not given back. */
export function findFormerGuest({ metadata }: Vmi): string | undefined {
  return metadata.labels?.[GUEST_LABEL] === undefined ? metadata.annotations?.[vmiAnnotations.guest] : undefined;
}

export const isDrained = (vmi: Vmi): boolean =>
  (vmi.status?.evacuationNodeName ?? "") !== "" && !isGoing(vmi) && !isFinal(vmi);

export type DrainAnswer =
  /** The instance ends, as by any eviction, and KubeVirt starts its VirtualMachine elsewhere if that is to run. */
  | { readonly tag: "end" }
  /** The owner of the VirtualMachine wants no drain to end it. */
  | { readonly tag: "wait"; readonly message: string }
  /** A program of its owner's moves it. */
  | { readonly tag: "none" };

/** `strategy` is what the VirtualMachine says about evictions, else what the cluster says; KubeVirt's default is None. */
export function answerDrain({ metadata: { namespace = "default", name } }: Vmi, strategy = "None"): DrainAnswer {
  switch (strategy) {
    case "External":
      return { tag: "none" };
    case "LiveMigrate": {
      const message =
        `the drain waits for ${name}: it was protected by Twinrun when it was started, and cannot be live-migrated ` +
        `before it is restarted once (virtctl restart ${name} -n ${namespace})`;
      return { tag: "wait", message };
    }
    default:
      return { tag: "end" };
  }
}
