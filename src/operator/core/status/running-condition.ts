/** The condition Running, which distinguishes a VM that is down, one that was stopped, and one without reports. */
import type { ProtectedVmReason, ReadyReason } from "../../../api/conditions.ts";
import { isCold, type PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";
import { isNodeReady } from "../../../cluster/core/objects/node-eligibility.ts";
import type { PowerStatus } from "../../../api/power.ts";
import { findOwnerSide, findRunningSide, isSideDown } from "../../../cluster/core/guest/power-view.ts";

type Running = Verdict<ProtectedVmReason["Running"]>;

type RunningInput = {
  readonly view: PairView | undefined;
  readonly ready: Verdict<ReadyReason>;
  /** Why the agents' reports are stale or missing. */
  readonly unreported: string | undefined;
  /** Another site has taken the VM over. */
  readonly isElsewhere: boolean;
  readonly power?: PowerStatus | undefined;
  readonly isBackingOff?: boolean | undefined;
};

const unknown = (message: string): Running => ({ status: "Unknown", reason: "NotReported", message });
const down = (message: string): Running => ({ status: "False", reason: "Down", message });

const UNMANAGED: Running = {
  status: "Unknown",
  reason: "Unmanaged",
  message: "the VM does not run under Twinrun; see the condition Ready",
};

export const decideRunning = (input: RunningInput): Running => decideIntended(input) ?? decideObserved(input);

/** A VM is not down between an intended stop and the end of its start. */
function decideIntended({ view, power, isBackingOff }: RunningInput): Running | undefined {
  if (view === undefined || power === undefined || findRunningSide(view) !== undefined) {
    return undefined;
  }
  if (isBackingOff === true) {
    return down(power.message);
  }
  const isUnconfirmed = power.phase === "Stopping" && !view.hasShutDown && isSideDown(findOwnerSide(view));
  return isUnconfirmed ? unknown(power.message) : { status: "False", reason: "Stopped", message: power.message };
}

function decideObserved({ view, ready, unreported, isElsewhere }: RunningInput): Running {
  if (isElsewhere || view?.hasShutDown === true) {
    return { status: "False", reason: "Stopped", message: ready.message };
  }
  if (unreported !== undefined) {
    return unknown(unreported);
  }
  if (view === undefined || view.isNew || ready.reason === "Creating") {
    return UNMANAGED;
  }
  const { primary, sides } = view;
  if (primary !== undefined && !isCold(primary) && primary.report?.state !== "diverged") {
    return { status: "True", reason: "Running", message: `the VM runs on ${primary.node}` };
  }
  if (ready.reason === "Deleting") {
    return UNMANAGED;
  }
  if (primary === undefined && view.isInTransition) {
    return unknown("the VM is moving to its other node, or its engine is restarting");
  }
  // A VM outlives the agent of its node, so a missing agent does not prove that the VM is down.
  const unresponsive = sides.find(({ isUnresponsive, state }) => isUnresponsive && isNodeReady(state.node));
  return primary !== undefined || unresponsive === undefined
    ? down(ready.message)
    : unknown(`${unresponsive.node} is Ready and may run the VM, but its agent does not report; check the agent's pod`);
}
