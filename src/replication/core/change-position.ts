/**
 * Change positions: the common starting point from which two replicas find their differences without reading their disks.
 *
 * A position names the content that the VM's disks had at the end of an epoch. Each replica records its own changes since its
 * positions (replication/engine/changes), so the replicas can differ only where one of them has a change.
 *
 * The writer is the replica that was the session's primary. Its changes include every later write of that session, so they
 * also cover a follower that is further ahead, or has only a part of the later writes. Epoch 0 is the start of the resync.
 */
import { aBoolean, aName, anObject, aNumber, type ParsedBy } from "../../lib/message-parsers.ts";

export type ChangePosition = ParsedBy<typeof aChangePosition>;
export const aChangePosition = anObject({ session: aName, epoch: aNumber, isWriter: aBoolean });

/** A run takes two numbers of up to ten digits, and a message has at most 64 KiB. */
export const CHANGED_RUNS_MAX = 2048;

const covers = (writer: ChangePosition, follower: ChangePosition): boolean =>
  writer.isWriter && !follower.isWriter && writer.session === follower.session && writer.epoch <= follower.epoch;

/** True if the changes that two replicas have recorded since these positions include all their differences. */
export const haveCommonPosition = (own: readonly ChangePosition[], peer: readonly ChangePosition[]): boolean =>
  own.some((one) => peer.some((other) => covers(one, other) || covers(other, one)));
