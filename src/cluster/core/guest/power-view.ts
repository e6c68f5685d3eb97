/** Predicates on the progress of a stop. */
import type { PairPower } from "../../../api/power.ts";
import { isCold, type PairSide, type PairView } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";
import { isFinal } from "../objects/cluster-objects.ts";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export const isStoppedBySpec = ({ protectedVm }: Observed): boolean => protectedVm.spec.runState === "Stopped";

export const readPower = ({ pair }: PairView): PairPower => pair.spec.power ?? { state: "Running", cycle: 0 };

/** True from the beginning of a stop until the VM may boot again. */
export const isStopRequested = (view: PairView): boolean => readPower(view).state !== "Running";

/** Finds the side whose disks are current, and which boots next. */
export function findOwnerSide({ sides, term, notes, pair }: PairView): PairSide {
  const reported = sides.find(({ report }) => report?.term === term)?.report?.primaryNode;
  const owner = reported ?? notes.owner?.node ?? pair.spec.roles.primary;
  return sides.find(({ node }) => node === owner) ?? sides[0];
}

export const findRunningSide = ({ primary }: PairView): PairSide | undefined =>
  primary === undefined || isCold(primary) ? undefined : primary;

export const hasLiveInstance = ({ vmi }: PairSide): boolean => vmi !== undefined && !isFinal(vmi);

export const isSideDown = ({ state }: PairSide): boolean => state.unavailableSinceMs !== undefined;

/** A pending pair has no engines yet. */
export function hasSideStopped({ notes }: PairView, { report }: PairSide): boolean {
  return report === undefined ? notes.isPending === true : report.role === "ended";
}

/** Lists the sides that a stop still waits for. A standby whose node is down is left out. */
export function listPoweredSides(view: PairView): readonly PairSide[] {
  const owner = findOwnerSide(view);
  return view.sides.filter(
    (side) => (side === owner || !isSideDown(side)) && (hasLiveInstance(side) || !hasSideStopped(view, side)),
  );
}

/** True if nothing uses the owner's disks, and nothing will until the stop is lifted. */
export const isPoweredOff = (view: PairView): boolean =>
  readPower(view).state === "Off" && listPoweredSides(view).length === 0;

/** Unlike {@link isPoweredOff} this does not wait for a lost owner, because an override needs the other replica's engine. */
export const hasStopped = (view: PairView): boolean =>
  readPower(view).state === "Off" && listPoweredSides(view).every(({ isUnresponsive }) => isUnresponsive);

/** `hasEnded`: a side reports a shutdown. That report stays if its node is lost, even when a start has failed since. */
export const isOffOnPurpose = ({ power, primary, conditions = [] }: ProtectedVmStatus, hasEnded: boolean): boolean =>
  (power !== undefined || (primary === undefined && hasEnded)) &&
  !conditions.some(({ type, reason }) => type === "Running" && reason === "Down");

/** True if this side is the primary but has no QEMU yet. */
export const isUnstarted = ({ primary }: PairView, own: PairSide): boolean =>
  primary === own && own.report?.wantedShape !== undefined;

export const hasLasted = (since: string | undefined, seconds: number, { nowMs }: Observed<"nowMs">): boolean =>
  since !== undefined && elapsedSince(Date.parse(since), nowMs) >= seconds * 1_000;
