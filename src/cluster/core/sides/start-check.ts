/**
 * Pre-flight check of a start: the node accepts the pod, the quorum responds, and the volumes are usable. Every stop that implies a
 * start has to pass it while the VM still runs.
 *
 * If only the other node passes, the VM switches over before it is stopped. Relying on a start there would not do, because that
 * needs a clean stop, and a guest OS may fail to shut down.
 */
import { identifyGuest } from "../guest/guest-identity.ts";
import { findNetworkChangeRefusal } from "../guest/guest-networks.ts";
import { findSource, type GuestSource } from "../guest/guest-source.ts";
import { findSwitchoverBlocker, isSwitchingOver, type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import { findSourceInUse } from "../guest/pinned-template.ts";
import type { Observed } from "../guest/plan-types.ts";
import { findRunningSide, isStopRequested } from "../guest/power-view.ts";
import { findQuorumFailure } from "../objects/switchover-preconditions.ts";
import { findStaleCopy } from "./detached-volumes.ts";
import { findLostVolume } from "./owner-volumes.ts";
import { findPause } from "../pair/failed-switchovers.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { findPodBlocker } from "../pair/replica-fit.ts";
import { evaluateSideCopy } from "../guest/copy-state.ts";
import { findMissingData } from "../pair/claim-holder.ts";

export type RestartCheck =
  | { readonly tag: "possible" }
  /** The node that has to start the VM is not known yet. */
  | { readonly tag: "moving" }
  | { readonly tag: "needsSwitchover"; readonly cause: string }
  | { readonly tag: "blocked"; readonly message: string };

type StartOptions = {
  /** The VM after a change of its hardware. */
  readonly next?: GuestSource | undefined;
  /** The pod for this start is on the node already. */
  readonly hasPod?: boolean;
};

/** Finds why the VM would not boot on this side. */
export function findStartProblem(
  context: GuestContext,
  view: PairView,
  side: PairSide,
  { next = context.source, hasPod = false }: StartOptions = {},
): string | undefined {
  const blocker = hasPod ? undefined : findPodBlocker({ observed: context.observed, source: next }, view, side);
  const problem = findQuorumProblem(side) ?? findVolumeProblem(context, view, side);
  return blocker ?? (problem === undefined ? undefined : `${side.node}: ${problem}`);
}

const findQuorumProblem = ({ report }: PairSide): string | undefined =>
  findQuorumFailure(report) && "it cannot use the quorum";

function findVolumeProblem(context: GuestContext, view: PairView, side: PairSide): string | undefined {
  if (findLostVolume(context, view, side) !== undefined) {
    return "one of its volumes is lost or being deleted";
  }
  // An unknown copy passes: its engine checks the volumes before it boots, and only a start gives it access to them.
  return evaluateSideCopy(view, side) === "unusable"
    ? `its replica is ${side.report?.content?.state ?? "unusable"}`
    : findStaleCopy(context, view, side);
}

/** Checks that the VM would start again, with the edits that wait for that. A VM that does not run has nothing to lose. */
export function checkRestart(observed: Observed, view: PairView, next?: GuestSource): RestartCheck {
  const choice = findSource(observed);
  if (isStopRequested(view)) {
    return { tag: "possible" };
  }
  if (choice.tag === "stalled") {
    return choice.reason === "NotProtectable" && findRunningSide(view) !== undefined
      ? { tag: "blocked", message: `the VM could not start again: ${choice.message}` }
      : { tag: "possible" };
  }
  if (view.isInTransition || isSwitchingOver(view)) {
    return { tag: "moving" };
  }
  const context = { observed, source: choice.source, identity: identifyGuest(observed) };
  return checkEditedNetworks(context, view) ?? checkSides(context, view, next);
}

function checkEditedNetworks({ observed, source }: GuestContext, view: PairView): RestartCheck | undefined {
  const running = findRunningSide(view) && findSourceInUse(observed);
  const refusal = running && findNetworkChangeRefusal(observed, running, source);
  return refusal === undefined ? undefined : { tag: "blocked", message: `the VM could not start again: ${refusal}` };
}

function checkSides(context: GuestContext, view: PairView, next: GuestSource | undefined): RestartCheck {
  const side = findRunningSide(view);
  const problem = side && findStartProblem(context, view, side, { next });
  const { observed } = context;
  const cause =
    problem === undefined
      ? side && findMissingData(observed, view, side, observed.protectedVm.spec.hardware)
      : `the VM could not start again on ${problem}`;
  if (side === undefined || cause === undefined) {
    return { tag: "possible" };
  }
  const peer = peerOf(view, side);
  const other = findStartProblem(context, view, peer, { next }) ?? findMoveProblem(observed, view, peer);
  if (other === undefined) {
    return { tag: "needsSwitchover", cause };
  }
  // The VM can start without a claim that is only requested.
  return problem === undefined
    ? { tag: "possible" }
    : { tag: "blocked", message: `the VM could not start again: ${problem}; ${other}` };
}

export function findMoveProblem(
  observed: Observed,
  view: PairView,
  { node, isEvacuated }: PairSide,
): string | undefined {
  if (!view.isRedundant || isEvacuated) {
    return `${node}: it has no standby in sync`;
  }
  const unmet = findPause(observed, view) ?? findSwitchoverBlocker(view);
  return unmet === undefined ? undefined : `a switchover to ${node} has to wait for ${unmet}`;
}

/** Undefined unless neither node could start the VM again. */
export function findRestartBlocker(observed: Observed, view: PairView, next?: GuestSource): string | undefined {
  const check = checkRestart(observed, view, next);
  return check.tag === "blocked" ? check.message : undefined;
}
