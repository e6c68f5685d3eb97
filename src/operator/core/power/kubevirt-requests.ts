/**
 * Power requests through an adopted VirtualMachine, as virt-api writes them (pkg/virt-api/rest/lifecycle.go):
 *
 *   virtctl   runStrategy Manual                          Always               Halted
 *   stop      status.stateChangeRequests [Stop uid]       runStrategy Halted   -
 *   restart   [Stop uid, Start]                           the same             -
 *   start     [Start]; [Stop uid, Start] if the VMI ended -                    runStrategy Always
 *
 * A lost pod or a deleted VMI writes none of these. A Stop stays until its VMI is gone, and the chart's policy
 * guest-stops.yaml leaves that deletion to the operator. A Start is removed within milliseconds, so it is also recognized
 * by the VMI that it creates.
 */
import type { PairPower } from "../../../api/power.ts";
import { readUndoPatch } from "../../../cluster/core/guest/original-spec.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isVmReplaced } from "../../../cluster/core/guest/replaced-vm.ts";
import type { VirtualMachine } from "../../../cluster/core/objects/cluster-objects.ts";
import { isUnmanagedVmi } from "../../../cluster/core/sides/adoption.ts";
import { readRunStrategy, restartsAutomatically } from "../../../cluster/core/guest/run-strategy.ts";
import { hasLiveInstance, isStopRequested, readPower } from "../../../cluster/core/guest/power-view.ts";

export type KubevirtRequest = {
  readonly action?: "stop" | "restart" | "start" | undefined;
  /** What the GuestPair records, so that each request counts once. */
  readonly seen: Pick<PairPower, "stoppedInstance" | "virtualMachine">;
};

export const findAdoptedVm = (observed: Observed): VirtualMachine | undefined =>
  isVmReplaced(observed) ? undefined : observed.virtualMachine;

export function readKubevirtRequest(observed: Observed, view: PairView): KubevirtRequest {
  const vm = findAdoptedVm(observed);
  const own = view.sides.find(({ isVirtualMachine }) => isVirtualMachine);
  const before = readPower(view);
  if (vm === undefined || own === undefined) {
    return vm === undefined ? { seen: {} } : readDisplacedRequest(vm, before);
  }
  const stoppedInstance = findStopRequest(vm, own, observed.guest) ?? before.stoppedInstance;
  const seen = { stoppedInstance, virtualMachine: classify(vm, own, view) };
  if (stoppedInstance !== before.stoppedInstance) {
    return { action: hasStartRequest(vm) ? "restart" : "stop", seen };
  }
  if (isNewlyHalted(vm, before)) {
    return { action: "stop", seen };
  }
  return { action: isStopRequested(view) && isStarted(vm, own, before) ? "start" : undefined, seen };
}

/** Reads a stop while no replica is the VirtualMachine's own. KubeVirt still accepts one if its VMI is stuck on a lost node. */
function readDisplacedRequest(vm: VirtualMachine, before: PairPower): KubevirtRequest {
  const [first] = listRequests(vm);
  const requested = first?.action === "Stop" && !hasStartRequest(vm) ? first.uid : undefined;
  const stoppedInstance = requested ?? before.stoppedInstance;
  return { action: stoppedInstance === before.stoppedInstance ? undefined : "stop", seen: { stoppedInstance } };
}

const listRequests = ({ status }: VirtualMachine) => status?.stateChangeRequests ?? [];

const hasStartRequest = (vm: VirtualMachine): boolean => listRequests(vm).some(({ action }) => action === "Start");

/**
 * Identifies the pending request by its VMI. A stop replaces a pending restart of the same VMI, so the two must differ. The VMI
 * may be gone already if a restart has deleted it.
 */
function findStopRequest(vm: VirtualMachine, own: PairSide, guest: string): string | undefined {
  const [first] = listRequests(vm);
  const isOther = own.vmi !== undefined && (isUnmanagedVmi(own.vmi, guest) || first?.uid !== own.vmi.metadata.uid);
  if (first?.action !== "Stop" || first.uid === undefined || isOther) {
    return undefined;
  }
  if (!hasStartRequest(vm)) {
    return first.uid;
  }
  // `virtctl start` for a failed replica must not restart a VM that runs on the other one.
  return hasLiveInstance(own) ? `${first.uid}/restart` : undefined;
}

/**
 * A VirtualMachine that was adopted as Halted becomes Halted again whenever its unchanged manifest is applied. During a start its
 * strategy is Once, which `virtctl stop` also turns into Halted.
 */
const isNewlyHalted = (vm: VirtualMachine, before: PairPower): boolean =>
  readRunStrategy(vm.spec) === "Halted" &&
  before.virtualMachine !== "Halted" &&
  ((before.state === "Running" && before.since !== undefined) || restartsAutomatically(readUndoPatch(vm)));

/** True if a user has started the VirtualMachine. A change from Manual to Always is only a reapplied manifest. */
function isStarted(vm: VirtualMachine, own: PairSide, { virtualMachine: before }: PairPower): boolean {
  return readRunStrategy(vm.spec) === "Manual"
    ? hasStartRequest(vm) || (before === "Idle" && hasLiveInstance(own))
    : before === "Halted" && restartsAutomatically(vm.spec);
}

function classify({ spec, status }: VirtualMachine, own: PairSide, view: PairView): PairPower["virtualMachine"] {
  if (readRunStrategy(spec) === "Halted") {
    return "Halted";
  }
  const isManual = readRunStrategy(spec) === "Manual" && status?.runStrategy === "Manual";
  return isStopRequested(view) && isManual && !hasLiveInstance(own) ? "Idle" : undefined;
}

/** True until KubeVirt has removed its request for a start. It would recreate a VMI that is deleted before that. */
export const isStartPending = ({ virtualMachine }: Observed<"virtualMachine">, side: PairSide): boolean =>
  side.isVirtualMachine && virtualMachine !== undefined && listRequests(virtualMachine)[0]?.action === "Start";
