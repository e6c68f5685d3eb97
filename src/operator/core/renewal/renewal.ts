/**
 * Renewal: moves a running VM to the current launcher and hook, and with the hook to the current shim.
 *
 *   the standby is recreated --> switchover --> the former primary is recreated, as after every switchover
 */
import { OUTDATED_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { summarizePair } from "../../../cluster/core/objects/pair-summary.ts";
import { findUnmetVerification } from "../../../cluster/core/objects/switchover-preconditions.ts";
import { areAgentsUpgrading, findPodNetworkBlocker } from "../move/volume-move.ts";
import { findHookImage } from "../../../cluster/core/sides/side-template.ts";
import type { WorkRequest } from "../move/planned-work.ts";

export type Renewal = {
  readonly request?: WorkRequest;
  /** Why the renewal waits for something that passes by itself. */
  readonly deferred?: string;
  /** Why it waits for a user, with the fix. */
  readonly blocked?: string;
};

/** Changes when a new VMI would get another launcher or hook. */
export function identifyRenewalTarget(observed: Observed): string {
  const { spec, status } = observed.scheduling.kubevirt ?? {};
  return [findHookImage(observed), spec?.imageTag, status?.observedDeploymentID].join(" ").trim();
}

/** The VMIs of releases that did not record their hook have an old one too. */
export function findOutdatedPart(observed: Observed, vmi: Vmi | undefined): "launcher" | "hook" | undefined {
  if (vmi?.metadata.labels?.[OUTDATED_LABEL] !== undefined) {
    return "launcher";
  }
  const isCurrent =
    vmi === undefined || vmi.metadata.annotations?.[vmiAnnotations.hookImage] === findHookImage(observed);
  return isCurrent ? undefined : "hook";
}

/** Agents of earlier releases check no trial, and their engines refuse a newer QEMU. */
export const canCheckTrials = (observed: Observed, { sides }: PairView): boolean =>
  sides.every(({ report }) => report?.checksTrials === true) && !areAgentsUpgrading(observed);

export function planRenewal(observed: Observed, view: PairView): Renewal {
  const { primary, sides, isRedundant } = view;
  const isPossible = observed.settings.renewsLaunchers && sides.every(({ state }) => state.blocker === undefined);
  if (primary === undefined || !isRedundant || !isPossible) {
    return {};
  }
  const renewal = planStandbyRenewal(observed, peerOf(view, primary)) ?? planPrimaryRenewal(observed, view, primary);
  const unmet = findUnmetRenewalCondition(observed, view);
  return renewal.request === undefined || unmet === undefined
    ? renewal
    : { deferred: `${renewal.request.reason}: waiting for ${unmet}` };
}

function findUnmetRenewalCondition(observed: Observed, view: PairView): string | undefined {
  if (!canCheckTrials(observed, view)) {
    return "the upgrade of the agents";
  }
  // A new VMI keeps the standby's disks, so the verification would start again, and they would be stale for longer.
  return findUnmetVerification(view.primary?.report);
}

function planStandbyRenewal(observed: Observed, { node, vmi }: PairSide): Renewal | undefined {
  const part = findOutdatedPart(observed, vmi);
  if (vmi === undefined || part === undefined) {
    return undefined;
  }
  return {
    request: { tag: "renew", reason: `the ${part} of its standby on ${node} is outdated`, vmi, needsTrial: true },
  };
}

/** A standby that is current and in sync has proved itself, so the switchover needs no trial. */
function planPrimaryRenewal(observed: Observed, view: PairView, { node, vmi }: PairSide): Renewal {
  const part = findOutdatedPart(observed, vmi);
  if (part === undefined) {
    return {};
  }
  const reason = `its ${part} on ${node} is outdated`;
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

function haveSameLauncher({ sides }: PairView): boolean {
  const [first, second] = sides.map(({ vmi }) => vmi?.status?.launcherContainerImageVersion);
  return first !== undefined && first === second;
}

/** The group follows a switchover, and a member that cannot use the new launcher would be left without a standby. */
function findUnrenewedMember(observed: Observed): string | undefined {
  const { group } = observed.protectedVm.spec.failover;
  const members =
    group === undefined ? [] : observed.neighbours.filter((each) => each.protectedVm.spec?.failover?.group === group);
  const unrenewed = members.find(({ pair }) => {
    const primary = pair && summarizePair(pair).primary;
    const standby = primary === undefined ? undefined : pair?.spec?.sides?.find(({ node }) => node !== primary);
    return standby !== undefined && findOutdatedPart(observed, observed.findVmi(standby.vmi)) === "launcher";
  });
  return unrenewed?.protectedVm.metadata.name;
}
