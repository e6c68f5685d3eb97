/** The status and events of a stop or start. */
import { type PairPower, type PowerStatus, stopCauses } from "../../../api/power.ts";
import type { PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import {
  hasLasted,
  findRunningSide,
  isPoweredOff,
  isSideDown,
  listPoweredSides,
  readPower,
  isStoppedBySpec,
} from "../../../cluster/core/guest/power-view.ts";
import type { PowerInput } from "./power-state.ts";
import { isCheckingVolumes } from "./volume-check.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

/** Completes "the VM is stopped". */
function formatCause({ observed, hold }: PowerInput, { stoppedBy }: PairPower): string {
  if (hold !== undefined) {
    return hold;
  }
  if (stoppedBy !== undefined) {
    return stoppedBy === "GuestOS" ? stopCauses.guestOs : stopCauses.virtualMachine;
  }
  return isStoppedBySpec(observed) ? "because spec.runState is Stopped" : "for a restart";
}

/** `until` is that of a site shutdown which holds the VM. */
export function reportPower(input: PowerInput, power: PairPower, until: string | undefined): PowerStatus | undefined {
  const { state, since, gracePeriodSeconds } = power;
  if (state === "Running" && input.checksVolumes === true) {
    return { phase: "Stopped", message: "the VM is stopped, and its disks are being checked" };
  }
  if (state === "Running") {
    return since === undefined ? undefined : { phase: "Starting", message: "the VM is starting" };
  }
  const cause = formatCause(input, power);
  if (!isPoweredOff(input.view)) {
    const message = `the VM is being stopped ${cause}${formatWait(input, power)}`;
    return { phase: "Stopping", message, ...omitUndefined({ gracePeriodSeconds, until }) };
  }
  return {
    phase: "Stopped",
    message: `the VM is stopped ${cause}${formatNextStart(input)}`,
    ...omitUndefined({ until }),
  };
}

function formatNextStart({ observed, hold, autoRestart }: PowerInput): string {
  const { name, namespace = "" } = observed.protectedVm.metadata;
  if (hold !== undefined || autoRestart?.isDue === true) {
    return "";
  }
  return autoRestart === undefined
    ? `; to start it: kubectl twinrun start ${name} -n ${namespace}`
    : `; it starts again ${autoRestart.when}`;
}

/** A current agent confirms a request well within this time. */
const CONFIRMATION_SECONDS = 10;

function formatWait({ view, observed }: PowerInput, { state, since, gracePeriodSeconds = 0 }: PairPower): string {
  if (state === "Off") {
    const down = listPoweredSides(view).find(isSideDown);
    return down === undefined ? "" : `; ${down.node} is unavailable and has not confirmed the stop`;
  }
  const report = findRunningSide(view)?.report;
  return hasLasted(since, CONFIRMATION_SECONDS, observed) && report !== undefined && report.power === undefined
    ? `; waiting for the agent on ${report.node}, which has to be of the operator's release`
    : `; its guest OS has ${gracePeriodSeconds} s to shut down`;
}

export function listPowerEvents(input: PowerInput, power: PairPower): readonly PlannedEvent[] {
  const { observed, view, request } = input;
  const before = readPower(view).state;
  const events: PlannedEvent[] = [];
  if (before === "Running" && power.state !== "Running" && !isCheckingVolumes(view)) {
    // Nobody may have intended a shutdown from inside: a kernel panic can end in one.
    const type = power.stoppedBy === "GuestOS" ? "Warning" : "Normal";
    events.push({ type, reason: "Stopping", message: `the VM is being stopped ${formatCause(input, power)}` });
  }
  if (before !== "Off" && power.state === "Off" && findRunningSide(view) !== undefined) {
    events.push({
      type: "Warning",
      reason: "PoweredOff",
      message: "the VM is powered off before its guest OS has shut down",
    });
  }
  if (request.action === "start" && isStoppedBySpec(observed)) {
    const message = "the VirtualMachine cannot start the VM while spec.runState is Stopped: use kubectl twinrun start";
    events.push({ type: "Warning", reason: "PowerRefused", message });
  }
  return events;
}
