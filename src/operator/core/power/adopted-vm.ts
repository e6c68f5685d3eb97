/** Upkeep of an adopted VirtualMachine, whose own status describes only one of the two replicas. */
import { locationAnnotations } from "../../../api/requests.ts";
import { ORIGINAL_ANNOTATION } from "../../../cluster/core/guest/original-spec.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, type Observed, patchesVm } from "../../../cluster/core/guest/plan-types.ts";
import type { VirtualMachine } from "../../../cluster/core/objects/cluster-objects.ts";
import { patchAnyVersion, planManualStrategy } from "../../../cluster/core/sides/adoption.ts";
import { decideIdleStrategy, restartsAutomatically } from "../../../cluster/core/guest/run-strategy.ts";
import { findAdoptedVm } from "./kubevirt-requests.ts";
import { findRunningSide } from "../../../cluster/core/guest/power-view.ts";

/** Waits for a pass in which no `other` action patches the VirtualMachine. */
export function planVmUpkeep(observed: Observed, view: PairView, other: readonly Action[]): readonly Action[] {
  const vm = findAdoptedVm(observed);
  if (vm?.metadata.annotations?.[ORIGINAL_ANNOTATION] === undefined || other.some(patchesVm)) {
    return [];
  }
  return restartsAutomatically(vm.spec) && decideIdleStrategy(vm, view) === "Manual"
    ? planManualStrategy(vm)
    : planLocation(vm, view);
}

function planLocation(vm: VirtualMachine, view: PairView): readonly Action[] {
  const side = findRunningSide(view);
  const annotations = {
    [locationAnnotations.node]: side?.node ?? null,
    [locationAnnotations.instance]: side === undefined ? null : `${side.vmiName.namespace}/${side.vmiName.name}`,
  };
  const isCurrent = Object.entries(annotations).every(
    ([name, value]) => (vm.metadata.annotations?.[name] ?? null) === value,
  );
  return isCurrent || view.isInTransition ? [] : [patchAnyVersion(vm, { metadata: { annotations } })];
}
