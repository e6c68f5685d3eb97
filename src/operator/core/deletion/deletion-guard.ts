/**
 * The rule for deletion (cluster/core/objects/deletion-rule.ts) at the end of a protection that leaves the VM's own disks behind. All
 * other volumes are deleted then, so the deletion waits, or needs a user's consent, while one may have data that those disks lack.
 */
import { formatDisputeCommands } from "../../../api/remedies.ts";
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";
import { formatReleaseCommand } from "../../../api/retired-volumes.ts";
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import { type PairView, peerOf, type PairSide } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findOwnerSide, findRunningSide, isSideDown } from "../../../cluster/core/guest/power-view.ts";
import { isBehindPeer, isDisputedPair, hasSecondCopy } from "../../../cluster/core/guest/replica-conflict.ts";
import { explainStaleReport } from "../../../cluster/core/guest/stale-report.ts";
import { decideDeletion, type DeletionVerdict } from "../../../cluster/core/objects/deletion-rule.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findOverrideLoser } from "../../../cluster/core/sides/override-loser.ts";
import { readSurvivorClaims, listWritableClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import { formatClaims, listRetiredVolumes } from "../retirement/retired-list.ts";
import { buildFinalCheck, findCheckResult } from "../power/volume-check.ts";
import { continuesPeer } from "../retirement/volume-disposal.ts";
import { isVmReplaced } from "../../../cluster/core/guest/replaced-vm.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { listOwnedVolumes } from "../../../cluster/core/sides/volumes.ts";
import { listWritableVolumes } from "../../../cluster/core/guest/guest-source.ts";
import { findSourceInUse } from "../../../cluster/core/guest/pinned-template.ts";
import { listOriginalClaims } from "../../../cluster/core/pair/volume-affinity.ts";
import { findSurvivingSide, isConverting } from "./converted-vm.ts";
import { hasUserClaims } from "../../../cluster/core/pair/claim-holder.ts";

/** Lists the claims that only a user may give up; empty if there are none. */
export const formatUnreleased = (observed: Observed, view: PairView): string =>
  formatClaims(
    listRetiredVolumes(observed, view).filter(
      ({ reason, isUserOwned }) => reason !== "Replaced" && isUserOwned !== true,
    ),
  );

export function findUnreleased(observed: Observed, view: PairView): string | undefined {
  const claims = formatUnreleased(observed, view);
  return claims === ""
    ? undefined
    : `retired volumes ${claims} have data that the VM's remaining disks may lack: release them ` +
        `(${formatReleaseCommand(observed.protectedVm.metadata, ["CLAIM..."])}), or keep them by removing the label ` +
        `${GUEST_LABEL} from their claims and DataVolumes`;
}

/** Explains the wait for the replica that an override did not select. It is recorded as retired only when the VM runs. */
export function findUnretiredLoser(context: GuestContext | undefined, view: PairView): string | undefined {
  const loser = context && findOverrideLoser(context, view);
  if (loser === undefined) {
    return undefined;
  }
  const next = view.hasShutDown ? "run kubectl twinrun start, which retires it" : "it is retired when the VM runs";
  return (
    `the replica on ${loser.node} lost an override, and may have data that the VM's remaining disks lack: ${next}; or annotate ` +
    `the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true to discard it`
  );
}

/** Explains the wait for an owner that is about to boot. It may have lost its disks with its QEMU, which only the boot shows. */
export function findUncheckedOwner(view: PairView): string | undefined {
  const { primary, hasShutDown } = view;
  return primary === undefined || hasShutDown || findRunningSide(view) !== undefined || !hasSecondCopy(view)
    ? undefined
    : `waiting for the VM to boot on ${primary.node}, which shows that the retained disks have its data; or annotate the ` +
        `ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true to discard the other replica anyway`;
}

/** Decides whether the owner's disks can take the place of the other replica. */
export function decidePeerDeletion(context: GuestContext, view: PairView): DeletionVerdict {
  const { observed } = context;
  const running = findRunningSide(view);
  const side = running ?? findOwnerSide(view);
  const survivor = {
    ...readSurvivorClaims(context, view, side),
    hadLastWrites: isPeerBehind(observed, view) && (running !== undefined || !isBehindPeer(view.pair, side.node)),
    isInUse: running !== undefined,
    inspection: findCheckResult(view, buildFinalCheck(observed, view)),
  };
  return decideDeletion({ isUnused: !hasSecondCopy(view), survivor });
}

export function formatPeerRefusal(view: PairView): string {
  const { node } = findOwnerSide(view);
  const next = view.hasShutDown ? "run kubectl twinrun start" : "restore its claims";
  return (
    `the disks on ${node}, which are retained, are not proven to have the VM's data: ${next}; or annotate the ProtectedVM with ` +
    `${DISCARD_DISKS_ANNOTATION}=true to discard the other replica anyway`
  );
}

/** Explains why the replica that is not the owner may have newer data. */
export function findUnprovenPeer(observed: Observed, view: PairView): string | undefined {
  if (!hasSecondCopy(view) || isPeerBehind(observed, view)) {
    return undefined;
  }
  if (isDisputedPair(view.pair)) {
    return `the replicas' disks differ, and either may be the only good copy: while the VM runs, ${formatDisputeCommands(observed.protectedVm.metadata)}`;
  }
  const owner = findOwnerSide(view);
  if (view.isInTransition) {
    return `waiting for the replica on ${owner.node} to report that it runs the VM`;
  }
  const { node } = peerOf(view, owner);
  return (
    `the replica on ${node} may have newer data than the disks on ${owner.node}, which are retained: waiting for the agents on ` +
    `both nodes to report, or for that replica to be in sync; or annotate the ProtectedVM with ` +
    `${DISCARD_DISKS_ANNOTATION}=true to discard that replica`
  );
}

function isPeerBehind(observed: Observed, view: PairView): boolean {
  if (isDisputedPair(view.pair)) {
    return false;
  }
  if (findRunningSide(view) !== undefined) {
    return continuesPeer(observed, view);
  }
  const peer = peerOf(view, findOwnerSide(view));
  if (view.hasShutDown) {
    return !isSideDown(peer) || peer.report?.role === "ended";
  }
  // The owner waits for its QEMU. Without any primary, a failover may be unreported.
  return view.primary !== undefined && explainStaleReport(view, observed) === undefined && !isSideDown(peer);
}

/** Explains why the adopted VirtualMachine will not have the VM's disks afterwards; undefined if it will. */
export function findMissingOriginal(
  observed: Observed<"findVmi" | "pair" | "protectedVm" | "virtualMachine">,
  view: PairView,
  context: GuestContext | undefined,
): string | undefined {
  const own = view.sides.find(({ isVirtualMachine }) => isVirtualMachine);
  const { virtualMachine, protectedVm } = observed;
  const name = protectedVm.spec.virtualMachineRef?.name;
  if (name === undefined || !hasSecondCopy(view)) {
    return undefined;
  }
  if (virtualMachine === undefined || isTerminating(virtualMachine) || isVmReplaced(observed)) {
    return `VirtualMachine ${name} was deleted`;
  }
  const lost = context && own && listWritableClaims(context, own).find(({ uid }) => uid === undefined);
  return lost && `PersistentVolumeClaim ${lost.name} was deleted`;
}

/** Explains why the user's own disks may lack the last writes of a VM that now runs at another site. So may the vault. */
export function findUncopiedWrites({ sides, primary, notes, isInSync }: PairView): string | undefined {
  const last = primary ?? sides.find(({ node }) => node === notes.owner?.node);
  return last === undefined || last.isOrigin || (isInSync && sides.some(({ isOrigin }) => isOrigin))
    ? undefined
    : `the VM was started at another site, and its last writes here may be on ${last.node} only`;
}

export function describeLastCopy(
  observed: Observed,
  cause: string,
): { readonly reason: "LastCopy"; readonly message: string } {
  const names = new Set(
    listOwnedVolumes(observed).map(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`),
  );
  const message =
    `${cause}, so the deletion may destroy the last copy of the VM's disks (${[...names].join(", ") || "in its pod"}). Copy ` +
    `what you need, then annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true, which stops the VM and deletes them`;
  return { reason: "LastCopy", message };
}

/** Lists the pre-existing writable claims that are not being deleted. */
export function listRetainedClaims(observed: Observed): readonly string[] {
  const source = findSourceInUse(observed);
  const claims = source === undefined ? [] : listOriginalClaims(observed, source, listWritableVolumes(source));
  return claims.filter((claim) => !isTerminating(claim)).map(({ metadata }) => metadata.name);
}

export const hasOwnDisks = (observed: Observed): boolean =>
  observed.virtualMachine !== undefined || isConverting(observed) || listRetainedClaims(observed).length > 0;

export const findRetainedSide = (observed: Observed, view: PairView): PairSide | undefined =>
  isConverting(observed)
    ? findSurvivingSide(observed, view)
    : (view.sides.find(({ isOrigin }) => isOrigin) ?? view.sides.find(hasUserClaims));

export const isDiscarded = ({ protectedVm }: Observed<"protectedVm">): boolean =>
  protectedVm.metadata.annotations?.[DISCARD_DISKS_ANNOTATION] === "true";

/**
 * True if a user has given the disks up, or all of them are being deleted, as with their namespace. Waiting for consent then would
 * save nothing, and block that deletion.
 */
export function mayDiscard(observed: Observed): boolean {
  const { virtualMachine, vmis } = observed;
  const objects = [...vmis, ...listOwnedVolumes(observed), ...(virtualMachine === undefined ? [] : [virtualMachine])];
  const isAllDeleted = objects.every((object) => isTerminating(object)) && listRetainedClaims(observed).length === 0;
  return isDiscarded(observed) || (isAllDeleted && !isConverting(observed));
}
