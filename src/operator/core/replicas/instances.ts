/** The VMIs and volumes of both replicas: creates what the GuestPair needs, and deletes what it no longer names. */
import {
  type PairView,
  isSwitchingOver,
  type PairSide,
  isCurrentStandbyInSync,
} from "../../../cluster/core/guest/pair-view.ts";
import { deleteInstance, type Action, planInstanceEnd } from "../../../cluster/core/guest/plan-types.ts";
import { isTerminating, type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import type { GuestContext, Replacement } from "../../../cluster/core/pair/pair-spec.ts";
import {
  describeRestartNeeded,
  mayHaveGuest,
  mayRestart,
  planAdoption,
  findUnmanagedVmi,
} from "../../../cluster/core/sides/adoption.ts";
import type { SidePlan } from "../../../cluster/core/sides/side-template.ts";
import { findStartProblem } from "../../../cluster/core/sides/start-check.ts";
import type { PairFacts, Outcome, Findings } from "../../../cluster/core/operation.ts";
import { hasLeftOwnVolumes } from "../deletion/claim-handover.ts";
import { planMetadataRepair } from "../../../cluster/core/sides/object-labels.ts";
import { planDrainCancelled } from "../../../cluster/core/sides/cancelled-drain.ts";
import { adviseOnLostOwner, findBlockedStart, findUnusableOwner } from "../power/cold-start-plan.ts";
import { findIsolatedSide, findMissingNode, findUnschedulableSide } from "../move/side-replacement.ts";
import { findReleaseCommand } from "../../../cluster/core/sides/override-loser.ts";
import { planSideInstance } from "../../../cluster/core/sides/side-instance.ts";
import { readRunStrategy } from "../../../cluster/core/guest/run-strategy.ts";
import { ORIGINAL_ANNOTATION } from "../../../cluster/core/guest/original-spec.ts";
import { findUnlistedPrimary } from "../restore/outdated-objects.ts";
import { planVolumeGarbage } from "../retirement/retired-list.ts";
import type { GuestSource } from "../../../cluster/core/guest/guest-source.ts";
import type { GuestIdentity } from "../../../cluster/core/guest/replica-template.ts";
import { TRIAL_LABEL } from "../../../api/vmi-contract.ts";

export function planInstances(
  facts: PairFacts<"context" | "view" | "holds" | "findings" | "move" | "replacement">,
): Outcome {
  const { context, view, holds, findings, move, replacement } = facts;
  const retained = view.sides.filter(({ node }) => node !== replacement?.lost.node);
  const plans = retained
    .filter(({ node }) => node !== move.retiredNode)
    .map((side) => addReleaseHint(context, view, side, planSide(context, view, side, holds.includes("stop"))));
  // The claims that a VirtualMachine takes over must not get the guest's label again, by which the cleanup would delete them.
  const isHandingOver = isTerminating(context.observed.protectedVm) && hasLeftOwnVolumes(context.observed, view);
  const repairs = retained.flatMap((side) => [
    ...(isHandingOver ? [] : planMetadataRepair(context, side)),
    ...planDrainCancelled(side),
  ]);
  const stalled = plans.find(({ problem }) => problem !== undefined)?.problem ?? findStall(context, view, replacement);
  // A VM that needs user action to boot is down, and not starting. It does boot without a standby.
  const isBlocked = stalled !== undefined && !["NodesMissing", "Isolated"].includes(stalled.reason);
  return {
    actions: [...plans.flatMap(({ actions }) => actions), ...repairs],
    findings: {
      stalled,
      remedy: adviseOnLostOwner(context, view),
      waitsFor: plans.find(({ waitsFor }) => waitsFor !== undefined)?.waitsFor ?? findings.waitsFor,
      power: isBlocked && findings.power?.phase === "Starting" ? undefined : findings.power,
    },
  };
}

/** Finds why a replica cannot come back without a user. */
const findStall = (context: GuestContext, view: PairView, replacement: Replacement | undefined): Findings["stalled"] =>
  isSwitchingOver(view)
    ? undefined
    : (findIsolatedSide(context, view, replacement) ??
      findMissingNode(context, view, replacement) ??
      findUnschedulableSide(context, view, replacement) ??
      findUnusableOwner(context, view) ??
      findBlockedStart(context, view));

/** Adds how to release retired volumes to the message of a standby that waits, because its node may have no space for new ones. */
function addReleaseHint({ observed }: GuestContext, view: PairView, side: PairSide, plan: SidePlan): SidePlan {
  const isWaiting = plan.waitsFor !== undefined && side !== view.primary && side.vmi?.status?.phase !== "Running";
  const command = isWaiting ? findReleaseCommand(observed, view, side.node) : undefined;
  return command === undefined
    ? plan
    : {
        ...plan,
        waitsFor: `${plan.waitsFor ?? ""}; to reuse the space of the retired volumes on ${side.node}, run ${command}`,
      };
}

function planSide(context: GuestContext, view: PairView, side: PairSide, isStopping: boolean): SidePlan {
  const { observed, source, identity } = context;
  const unmanagedVmi = side.isVirtualMachine ? findUnmanagedVmi(observed, source, identity.guest) : undefined;
  if (unmanagedVmi !== undefined) {
    return planRestart(context, view, unmanagedVmi);
  }
  if (!isStopping) {
    return planSideInstance(context, view, side);
  }
  // Halted agrees with a stop, so it is left to whoever wrote it, once no start can boot the VM without the hook.
  const { spec, metadata } = source.virtualMachine ?? {};
  const staysHalted = readRunStrategy(spec) === "Halted" && metadata?.annotations?.[ORIGINAL_ANNOTATION] !== undefined;
  return { actions: side.isVirtualMachine && !staysHalted ? planAdoption(context, view) : [] };
}

/** Removes the objects of sides that the pair does not have any more. Volumes are removed last, when both sides are in sync. */
export function planGarbage(facts: PairFacts<"context" | "view" | "sides" | "move" | "trial">): Outcome | undefined {
  const { context, view, sides, move, trial } = facts;
  const { observed, source, identity } = context;
  if (findUnlistedPrimary(observed, view) !== undefined) {
    return undefined;
  }
  const nodes = sides.map(({ node }) => node);
  const needed = [...sides.map(({ vmi }) => vmi), move.successor?.vmiName, trial?.vmiName];
  const isNeeded = ({ metadata: { namespace = "", name } }: Vmi): boolean =>
    needed.some((each) => each?.namespace === namespace && each.name === name);
  const instances = observed.vmis.filter(
    (vmi) => !isNeeded(vmi) && isOurs(vmi, source, identity) && !isTerminating(vmi),
  );
  const reports = (view.pair.status?.sides ?? []).map(({ node }) => node).filter((node) => !nodes.includes(node));
  const isComplete = isCurrentStandbyInSync(view) && view.sides.every(({ node }) => nodes.includes(node));
  return {
    actions: [
      ...(reports.length === 0 ? [] : [{ tag: "forgetReports", nodes: reports } as const]),
      ...instances.map(deleteUnusedVmi),
      ...(isComplete ? planVolumeGarbage(context, view, move.successor === undefined ? [] : [move.successor]) : []),
    ],
  };
}

const isOurs = ({ metadata }: Vmi, { virtualMachine }: GuestSource, { namespace, guest }: GuestIdentity): boolean =>
  metadata.labels?.["twinrun.dev/guest"] === guest &&
  !(metadata.name === virtualMachine?.metadata.name && metadata.namespace === namespace);

export const isTrialVmi = ({ metadata }: Vmi): boolean => metadata.labels?.[TRIAL_LABEL] !== undefined;

export const deleteUnusedVmi = (vmi: Vmi): Action =>
  deleteInstance(vmi, isTrialVmi(vmi) ? "the trial is over" : "its node has no replica of the VM any more");

/**
 * Prepares and stops a VirtualMachine that still runs as before its adoption; KubeVirt then restarts it. KubeVirt may
 * also have started it since from a stale spec, in which case the user has not consented to stopping it yet. After a
 * migration no consent is needed: such a VMI is the dead source, or a second guest on stale disks.
 */
function planRestart(context: GuestContext, view: PairView, unmanagedVmi: Vmi): SidePlan {
  const preparation = planAdoption(context, view);
  if (view.notes.running !== undefined) {
    return {
      actions: [...preparation, ...planInstanceEnd(unmanagedVmi, "the VM has migrated to its other replica")],
      waitsFor: `the end of ${unmanagedVmi.metadata.name}, which the VM has left`,
    };
  }
  const waitsFor = `the end of ${unmanagedVmi.metadata.name}, which is restarted once`;
  if (preparation.length > 0 || isTerminating(unmanagedVmi)) {
    return { actions: preparation, waitsFor };
  }
  const hasGuest = mayHaveGuest(unmanagedVmi);
  if (hasGuest && !mayRestart(context.observed)) {
    return { actions: [], waitsFor, problem: describeRestartNeeded(unmanagedVmi) };
  }
  const blocker = hasGuest ? findStartProblem(context, view, view.sides[0]) : undefined;
  if (blocker !== undefined) {
    return {
      actions: [],
      waitsFor,
      problem: { reason: "NodesMissing", message: `the VM could not start again: ${blocker}` },
    };
  }
  // The VMI may be starting its guest right now. Its resourceVersion then changes, and the deletion fails.
  const version = hasGuest ? undefined : unmanagedVmi.metadata.resourceVersion;
  return { actions: [deleteInstance(unmanagedVmi, "it is restarted once, with Twinrun's hook", version)], waitsFor };
}
