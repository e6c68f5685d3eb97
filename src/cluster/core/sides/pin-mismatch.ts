/**
 * Detection of replicas that are not the pinned machine (pinned-context.ts): those created before the pin was known, and those
 * that KubeVirt created on its own from an edited or outdated template. No rule applies to a VMI that the operator creates from
 * the current pin, so a replica is not replaced in a loop, whatever QEMU makes of it.
 */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { DEFERRED_MARK } from "../guest/deferred-edit.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import { listOtherNetworks } from "../guest/pinned-template.ts";
import { findRunningSide } from "../guest/power-view.ts";
import type { Vmi } from "../objects/cluster-objects.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { asText } from "../../../lib/json-merge.ts";

const readDescription = ({ metadata }: Vmi): string | undefined =>
  metadata.annotations?.[vmiAnnotations.runningMachine];
const isKnownUnedited = ({ metadata }: Vmi): boolean => metadata.annotations?.[DEFERRED_MARK] !== undefined;

/** Returns why the standby on `side` has to be recreated. */
export function findStandbyMismatch(context: GuestContext, view: PairView, side: PairSide): string | undefined {
  const { vmi } = side;
  const running = findRunningSide(view);
  if (vmi === undefined || running === undefined || running === side) {
    return undefined;
  }
  // KubeVirt may copy an edited network to a running VMI, whose pod stays where it is.
  const [network] = isKnownUnedited(vmi) ? [] : listOtherNetworks(context.source.spec, vmi, context.identity.namespace);
  if (network !== undefined) {
    return `its interface ${asText(network.name) ?? ""} is on another network than that of the running VM`;
  }
  // Only in FaultTolerant mode has a standby in sync loaded the primary's state.
  const isProven = view.isInSync && view.pair.spec.mode === "FaultTolerant";
  return !isProven && hasOtherHardware(context, side, vmi)
    ? "its virtual hardware differs from that of the running VM"
    : undefined;
}

function hasOtherHardware({ pin }: GuestContext, { report }: PairSide, vmi: Vmi): boolean {
  const isUnpinned = pin?.description !== undefined && readDescription(vmi) !== pin.description;
  return isUnpinned && report?.machine !== undefined && report.machine.digest !== pin.digest;
}

/** Returns why a VMI that has no QEMU yet has to be recreated. */
export function findOutdatedTemplate({ source, pin, pendingEdit }: GuestContext, side: PairSide): string | undefined {
  const { vmi, isVirtualMachine } = side;
  if (vmi === undefined || !isVirtualMachine) {
    return undefined;
  }
  if (pin?.hasRun === true) {
    const mayBeEdited = pendingEdit !== undefined && !isKnownUnedited(vmi);
    return mayBeEdited ? "it may have an edit that waits for the VM's restart" : undefined;
  }
  const isReleased = !(vmiAnnotations.runningMachine in source.annotations);
  return isReleased && readDescription(vmi) !== undefined ? "it has the hardware of the VM's previous run" : undefined;
}
