/** Replicas that report a generation ahead of the quorum's record or of their peer; see replication/core/generation.ts. */
import type { ReplicaContent } from "../../../api/replica-content.ts";
import { hasGoneBack } from "../../../replication/core/generation.ts";
import type { PairReport } from "../objects/cluster-objects.ts";
import { listLatestReports, type PairLike } from "../objects/pair-summary.ts";
import { hasDispute } from "../objects/switchover-preconditions.ts";
import type { PairSide, PairView } from "./pair-view.ts";
import { readRecordedTerm } from "../objects/guest-notes.ts";

/** An agent of 0.2.0 reports a conflict only as a condition, and the CRD of that release drops the field. */
const readConflict = ({ conflict, conditions }: PairReport): string | undefined =>
  conflict ?? conditions.find(({ reason }) => ["RecordLost", "GenerationConflict"].includes(reason))?.message;

/** True if the newest reports show that either replica may have data which the other one lacks, even if the VM runs. */
export const isContested = (pair: PairLike): boolean =>
  listLatestReports(pair).some((report) => readConflict(report) !== undefined);

/**
 * True if a stopped replica is at an earlier point than its peer has reported, as after its server was reverted to a snapshot. Its
 * own check cannot show that, because its volumes and their records agree.
 */
export function isBehindPeer({ status }: PairLike, node: string): boolean {
  const own = status?.sides?.find((report) => report.node === node)?.content;
  return (status?.sides ?? []).some(
    ({ content }) => own !== undefined && content !== undefined && isEarlier(own, content),
  );
}

function isEarlier(
  { generation: own, serial }: ReplicaContent,
  { generation: peer, serial: received }: ReplicaContent,
): boolean {
  if (own === undefined || peer === undefined) {
    return false;
  }
  const field = (["overrideTerm", "term", "syncedVersion"] as const).find((each) => own[each] !== peer[each]);
  return field === undefined ? own.isOwner && hasGoneBack(received, serial) : own[field] < peer[field];
}

/** True if the replicas' disks differ, and nothing shows which one is damaged. */
export const isDisputedPair = (pair: PairLike): boolean => hasDispute(...listLatestReports(pair));

/** True if both agents are up and report a conflict. Only an override ends it, so nobody has to claim that one of them is down. */
export const isConflictOnBothSides = ({ sides }: PairView): boolean =>
  sides.every(
    ({ report, isUnresponsive }) => !isUnresponsive && report !== undefined && readConflict(report) !== undefined,
  );

type GenerationConflict = { readonly reason: "GenerationConflict"; readonly message: string };

/** The last report of a lost node counts until an override begins a later term, because its volumes may be the newer ones. */
export function findGenerationConflict({
  sides,
  term,
}: {
  readonly sides: readonly PairSide[];
  readonly term: number;
}): GenerationConflict | undefined {
  const messages = sides.flatMap(({ report, isUnresponsive }) => {
    const isRelevant = report !== undefined && (!isUnresponsive || report.term >= term);
    return (isRelevant ? readConflict(report) : undefined) ?? [];
  });
  return messages.length === 0
    ? undefined
    : { reason: "GenerationConflict", message: [...new Set(messages)].join(". Also, ") };
}

/** Finds a conflict that needs a user. That excludes a lost record that an override has replaced, until its replica has read that. */
export function findOpenConflict({ sides, term }: PairView): GenerationConflict | undefined {
  const isReplaced = ({ report: lost }: PairSide): boolean =>
    lost?.conditions.some(({ reason }) => reason === "RecordLost") === true &&
    sides.some(
      ({ report, isUnresponsive }) =>
        !isUnresponsive &&
        report?.override !== undefined &&
        report.override.term > lost.term &&
        readConflict(report) === undefined,
    );
  return findGenerationConflict({ term, sides: sides.filter((side) => !isReplaced(side)) });
}

const isPairReleased = ({ sides }: PairView): boolean => sides.some(({ report }) => report?.role === "released");

/** The second replica was complete once, and the VM has not been released from it. */
export const hasSecondCopy = (view: PairView): boolean =>
  (view.isInSync || view.term > 1 || readRecordedTerm(view.notes) > 0) && !isPairReleased(view);

/** A quorum that was lost or restored may name the stale replica as the owner. Agents keep reporting the highest term then. */
export function findOutdatedRecord(view: PairView): string | undefined {
  const { term, notes, sides, isInSync } = view;
  const { owner } = notes;
  const namesOther = sides.some(
    ({ report }) => owner?.term === term && report?.term === term && (report.primaryNode ?? owner.node) !== owner.node,
  );
  const isOutdated = term < readRecordedTerm(notes) || namesOther || findGenerationConflict(view) !== undefined;
  return isOutdated && !isInSync && !isPairReleased(view)
    ? "the quorum's record of the VM is missing or outdated"
    : undefined;
}
