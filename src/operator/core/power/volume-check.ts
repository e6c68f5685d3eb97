/**
 * Check of a stopped VM's disks before its other replica is deleted: when its protection ends, or a server is replaced. They may have
 * been emptied or exchanged since the stop, which only an engine can notice. So the replica gets a pod for one power cycle, in which
 * its engine checks the volumes and does not boot.
 *
 * An agent repeats its last engine's report for as long as the VM is stopped. So the result is taken only while that engine runs, and
 * is noted with the request that it belongs to.
 */
import type { PairPower } from "../../../api/power.ts";
import {
  CHECK_VOLUMES_ANNOTATION,
  parseVolumeCheckRequest,
  type VolumeCheckNote,
  type VolumeCheckRequest,
} from "../../../api/volume-check-request.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import {
  findOwnerSide,
  hasStopped,
  isSideDown,
  isStoppedBySpec,
  readPower,
} from "../../../cluster/core/guest/power-view.ts";
import { needsOpenVolumes } from "../../../cluster/core/guest/snapshot-needs.ts";

/** The check of the owner's disks at the end of the protection. */
export const buildFinalCheck = ({ protectedVm }: Observed<"protectedVm">, view: PairView): VolumeCheckRequest => ({
  node: findOwnerSide(view).node,
  at: protectedVm.metadata.deletionTimestamp ?? "",
});

function findCheckNote(view: PairView, request: VolumeCheckRequest): VolumeCheckNote | undefined {
  const note = view.notes.volumeCheck;
  return note?.cycle === readPower(view).cycle && isSameJson(note.request, request) ? note : undefined;
}

export const findCheckResult = (view: PairView, request: VolumeCheckRequest): VolumeCheckNote["state"] =>
  findCheckNote(view, request)?.state;

export function isCheckingVolumes(view: PairView): boolean {
  const { state, cycle } = readPower(view);
  return state === "Running" && cycle === view.notes.checkCycle;
}

/** Includes the stop at its end, which removes the pods. */
export const awaitsVolumeCheck = (view: PairView): boolean =>
  readPower(view).cycle === view.notes.checkCycle && !hasStopped(view);

/** Returns the requested check while it is to begin or to continue. One that has no result when a start would time out ends. */
export function findRequestedCheck(observed: Observed, view: PairView): VolumeCheckRequest | undefined {
  const request = parseVolumeCheckRequest(observed.protectedVm.metadata.annotations?.[CHECK_VOLUMES_ANNOTATION]);
  if (request === undefined || !isCheckable(observed, view, request.node)) {
    return undefined;
  }
  const note = findCheckNote(view, request);
  const { state, since } = readPower(view);
  if (isCheckingVolumes(view)) {
    return note?.state === undefined && since !== undefined ? request : undefined;
  }
  return note === undefined && state === "Off" ? request : undefined;
}

/**
 * True if the replica on `node` can be checked. For a standby the owner must be down: one that takes part in a check gives its
 * standby up, which then could not start the VM.
 */
function isCheckable(observed: Observed, view: PairView, node: string): boolean {
  const [side, owner] = [view.sides.find((each) => each.node === node), findOwnerSide(view)];
  const isStopped = readPower(view).stoppedBy !== undefined || isStoppedBySpec(observed);
  return (
    isStopped && !needsOpenVolumes(observed) && side?.report !== undefined && (side === owner || isSideDown(owner))
  );
}

/** Removes a request that has ended, or that cannot be carried out. */
export function planCheckEnd(observed: Observed, view: PairView): readonly Action[] {
  const isRequested = observed.protectedVm.metadata.annotations?.[CHECK_VOLUMES_ANNOTATION] !== undefined;
  return isRequested && findRequestedCheck(observed, view) === undefined && !awaitsVolumeCheck(view)
    ? [{ tag: "clearRequest", annotation: CHECK_VOLUMES_ANNOTATION }]
    : [];
}

/**
 * Returns the note of a check that begins or continues. The VM must not boot in its cycle. `power` is about to be applied; a user's
 * start takes precedence.
 */
export function planCheckNote(
  observed: Observed,
  view: PairView,
  power: PairPower | undefined,
  request: VolumeCheckRequest,
): VolumeCheckNote | undefined {
  if (isCheckingVolumes(view)) {
    const side = view.sides.find(({ node }) => node === request.node);
    return { request, cycle: readPower(view).cycle, state: side && readInspection(view, side) };
  }
  const isBeginning = power?.state === "Running" && readPower(view).state === "Off";
  const staysStopped = power?.stoppedBy !== undefined || isStoppedBySpec(observed);
  return isBeginning && staysStopped ? { request, cycle: power.cycle } : undefined;
}

/** Returns the result of this cycle's check. Only a report with the role primary or standby comes from an engine that runs. */
function readInspection(view: PairView, side: PairSide): VolumeCheckNote["state"] {
  const { role = "", power, content } = side.report ?? {};
  const isOfThisCheck = ["primary", "standby"].includes(role) && power?.cycle === readPower(view).cycle;
  return isOfThisCheck && content?.isChecked === true ? content.state : undefined;
}
