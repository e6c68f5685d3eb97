/**
 * Change positions: the common starting point from which two replicas find their differences without reading their disks.
 *
 * A position names the content that the VM's disks had at the end of an epoch. Each replica records its own changes since its
 * positions (replication/engine/changes), so the replicas can differ only where one of them has a change.
 *
 * The primary's position must not be later than the standby's, so that the primary itself knows every write that the standby may
 * lack. The standby's record cannot vouch for those: on a server that was reverted to a snapshot, it went back with the disks.
 *
 * The writer is the replica that was the session's primary. Epoch 0 is the start of the resync.
 */
import { aBoolean, aName, anObject, aNumber, type ParsedBy } from "../../lib/message-parsers.ts";

export type ChangePosition = ParsedBy<typeof aChangePosition>;
export const aChangePosition = anObject({ session: aName, epoch: aNumber, isWriter: aBoolean });

/** A run takes two numbers of up to ten digits, and a message has at most 64 KiB. */
export const CHANGED_RUNS_MAX = 2048;

const covers = (primary: ChangePosition, standby: ChangePosition): boolean =>
  primary.isWriter !== standby.isWriter && primary.session === standby.session && primary.epoch <= standby.epoch;

/** True if the changes that two replicas have recorded since these positions include all their differences. */
export const haveCommonPosition = (primary: readonly ChangePosition[], standby: readonly ChangePosition[]): boolean =>
  primary.some((one) => standby.some((other) => covers(one, other)));
