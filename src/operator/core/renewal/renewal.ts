/**
 * Renewal: moves a running VM to the current launcher and hook, and with the hook to the current shim.
 *
 *   outdated --its turn--> trial --fits--> the standby is recreated --> switchover --> the former primary is recreated --> current
 *                            +--fails--> the standby is retained, until the trial is repeated
 *
 * The trial checks that the standby's successor, a new VMI in its place, could run the VM (successor-trial.ts). The state follows
 * from the two VMIs; only the trial and the turn have notes. Any move takes precedence over a renewal, except a return to the node
 * that the VM prefers, or has left for its live protection (move/planned-work.ts).
 */
import { type PairView, peerOf, isSideInMaintenance } from "../../../cluster/core/guest/pair-view.ts";
import { type Observed, deleteInstance } from "../../../cluster/core/guest/plan-types.ts";
import { summarizePair } from "../../../cluster/core/objects/pair-summary.ts";
import { findUnmetVerification } from "../../../cluster/core/objects/switchover-preconditions.ts";
import type { WorkRequest, PairFacts, Outcome } from "../../../cluster/core/operation.ts";
import { findTrialFailure, findOutdatedPart } from "./successor-trial.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findSideMismatch } from "../../../cluster/core/pair/replica-fit.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { areAgentsUpgrading, findPodNetworkBlocker, listGroupMembers } from "../move/planned-work.ts";

type Step = {
  readonly request?: WorkRequest;
  /** Why the renewal waits for something that passes by itself. */
  readonly deferred?: string;
  /** Why it waits for a user, with the fix. */
  readonly blocked?: string;
};

/** Requests the next step, and keeps moves from giving up an outdated standby: on any node its successor would be untried. */
export function planRenewal({ context, view }: PairFacts<"context" | "view">): Outcome {
  const { observed } = context;
  const { request, deferred, blocked } = deferIfUnfit(context, view, findRenewalStep(observed, view));
  const failure = findTrialFailure(observed, view);
  const hasOutdatedStandby = view.isInSync && view.standby?.isOutdated === true;
  // No trial can be repeated on a node in maintenance.
  const isRetryBlocked = failure !== undefined && (!failure.isRetryDue || view.sides.some(isSideInMaintenance));
  return {
    renewal: {
      request,
      isTrialFutile: failure?.isRetryDue === false || areAgentsUpgrading(observed),
      awaitsTrial: hasOutdatedStandby && (failure ?? request) !== undefined,
      retainsStandby: hasOutdatedStandby && isRetryBlocked,
    },
    findings: omitUndefined({ deferred, renewalBlocked: failure?.message ?? blocked }),
  };
}

/** The standby comes first. Once it is current and in sync it has proved itself, so the switchover needs no trial. */
function findNextStep(observed: Observed, view: PairView): Step {
  const { primary, sides, isRedundant } = view;
  const isPossible = observed.settings.renewsLaunchers && sides.every(({ state }) => state.blocker === undefined);
  if (primary === undefined || !isRedundant || !isPossible) {
    return {};
  }
  const { node, vmi } = peerOf(view, primary);
  const [standbyPart, part] = [vmi, primary.vmi].map((each) => findOutdatedPart(observed, each));
  if (vmi !== undefined && standbyPart !== undefined) {
    const reason = `the ${standbyPart} of its standby on ${node} is outdated`;
    return { request: { tag: "renew", reason, vmi, needsTrial: true } };
  }
  if (part === undefined) {
    return {};
  }
  const reason = `its ${part} on ${primary.node} is outdated`;
  // KubeVirt labels one VMI at a time. A switchover now would replace a replica without a trial.
  if (part === "launcher" && haveSameLauncher(view)) {
    return { deferred: `${reason}: waiting for KubeVirt to label its standby, which has the same launcher` };
  }
  // KubeVirt's own update of a launcher, a live migration, breaks these connections too. An upgrade of Twinrun must not.
  const blocker = part === "hook" ? findPodNetworkBlocker(observed, view) : undefined;
  if (blocker !== undefined) {
    return { blocked: `${reason}: ${blocker}` };
  }
  const member = findUnrenewedMember(observed);
  return member === undefined
    ? { request: { tag: "switchover", reason } }
    : { deferred: `${reason}: waiting for the renewal of the standby of ${member}, which is in its group` };
}

/** Defers the next step while the agents or a verification need the standby as it is. */
export function findRenewalStep(observed: Observed, view: PairView): Step {
  const step = findNextStep(observed, view);
  if (step.request === undefined) {
    return step;
  }
  // A new VMI keeps the standby's disks, so a verification would start again, and they would be stale for longer.
  const unmet = areAgentsUpgrading(observed)
    ? "the upgrade of the agents"
    : findUnmetVerification(view.primary?.report);
  return unmet === undefined ? step : { deferred: `${step.request.reason}: waiting for ${unmet}` };
}

/** Defers a step while the VM's rules exclude one of its nodes, which would get no new VMI after the renewal has ended one. */
function deferIfUnfit(context: GuestContext, { sides: [first, second] }: PairView, step: Step): Step {
  const mismatch =
    step.request && (findSideMismatch(context, first, second) ?? findSideMismatch(context, second, first));
  return mismatch === undefined
    ? step
    : { deferred: `its renewal waits, because a new replica could not start on ${mismatch}` };
}

/** Ends the standby's VMI when that step has the VM's turn. A move to other volumes uses the step too. */
export function planStandbyRecreation({ step, trial }: PairFacts<"step" | "trial">): Outcome {
  if (step?.tag !== "renew") {
    return { events: trial?.events ?? [] };
  }
  return {
    actions: [deleteInstance(step.vmi, step.reason)],
    events: [{ type: "Normal", reason: "Renewing", message: `${step.reason}: it is recreated and resynced` }],
  };
}

function haveSameLauncher({ sides }: PairView): boolean {
  const [first, second] = sides.map(({ vmi }) => vmi?.status?.launcherContainerImageVersion);
  return first !== undefined && first === second;
}

/** Names a VM of the group whose standby is outdated. It would follow a switchover, and might be left without a standby. */
function findUnrenewedMember(observed: Observed): string | undefined {
  const unrenewed = listGroupMembers(observed).find(({ pair }) => {
    const primary = pair && summarizePair(pair).primary;
    const standby = primary === undefined ? undefined : pair?.spec?.sides?.find(({ node }) => node !== primary);
    return standby !== undefined && findOutdatedPart(observed, observed.findVmi(standby.vmi)) === "launcher";
  });
  return unrenewed?.protectedVm.metadata.name;
}
