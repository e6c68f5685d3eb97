/**
 * The check of the other replica before a restored VM first boots. The backup names an owner, but misses a failover that no operator
 * has seen. A file system volume has its own generation, which an engine reads once it has a QEMU, so the standby starts first.
 *
 * The check belongs to the override that confirms the restore. Any later override boots without it, and retires the replica.
 */
import { formatForceOwnerCommand } from "../../../api/remedies.ts";
import { type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import { findOwnerSide } from "../guest/power-view.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import {
  findBackupCheck,
  findLastOverride,
  findOverrideLoser,
  hasProvedNewer,
  hasUncheckedBackup,
  isSideReleased,
} from "./override-loser.ts";
import type { SidePlan } from "./side-template.ts";

/** Finds the replica that the boot waits for, because it may be newer than the selected one. */
export function findUnclearedPeer(context: GuestContext, view: PairView): PairSide | undefined {
  const [override, peer] = [findLastOverride(view), peerOf(view, findOwnerSide(view))];
  // The operator releases a restored replica once its generation shows that the owner continues it.
  const isCleared = override === undefined || isSideReleased(view, peer, override.term);
  return isCleared || findBackupCheck(context, view, peer) === undefined ? undefined : peer;
}

/**
 * Finds the side whose engine must not get a QEMU, because it would boot or be overwritten. The operator creates no VMI for it, but
 * KubeVirt does if a user starts the VirtualMachine.
 */
export function findHeldSide(context: GuestContext, view: PairView): PairSide | undefined {
  const loser = findOverrideLoser(context, view);
  if (loser !== undefined && hasUncheckedBackup(context, view, loser)) {
    return loser;
  }
  return findUnclearedPeer(context, view) && findOwnerSide(view);
}

export function findRestoredBootBlocker(context: GuestContext, view: PairView): SidePlan | undefined {
  const peer = findUnclearedPeer(context, view);
  if (peer === undefined) {
    return undefined;
  }
  const { node } = peerOf(view, peer);
  const select = (each: string): string => formatForceOwnerCommand(context.identity, each, { mayPeerBeUp: true });
  // Stryker disable next-line OptionalChaining: a peer that is not cleared has a note
  if (!hasProvedNewer(peer, view.notes.override?.restored?.term ?? 0)) {
    const waitsFor = `the restored volumes on ${peer.node} to show that they are not newer; to boot without that, run ${select(node)}`;
    return { actions: [], waitsFor };
  }
  const message =
    `the restored volumes on ${peer.node} ran the VM after a failover that the backup's ProtectedVM has missed. Boot it there: ` +
    `${select(peer.node)}. To boot the stale ones on ${node} instead, run the same command with that node`;
  return { actions: [], problem: { reason: "GenerationConflict", message } };
}
