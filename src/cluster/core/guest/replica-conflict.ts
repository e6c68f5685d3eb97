/** Replicas that report a generation ahead of the quorum's record or of their peer; see replication/core/generation.ts. */
import type { PairReport } from "../objects/cluster-objects.ts";
import type { PairView } from "./pair-view.ts";

/** An agent of 0.2.0 reports a conflict only as a condition, and the CRD of that release drops the field. */
const readConflict = ({ conflict, conditions }: PairReport): string | undefined =>
  conflict ?? conditions.find(({ reason }) => ["RecordLost", "GenerationConflict"].includes(reason))?.message;

/** True if both agents are up and report a conflict. Only an override ends it, so nobody has to claim that one of them is down. */
export const isConflictOnBothSides = ({ sides }: PairView): boolean =>
  sides.every(
    ({ report, isUnresponsive }) => !isUnresponsive && report !== undefined && readConflict(report) !== undefined,
  );

/** The last report of a lost node counts until an override begins a later term, because its volumes may be the newer ones. */
export function findGenerationConflict({
  sides,
  term,
}: PairView): { readonly reason: "GenerationConflict"; readonly message: string } | undefined {
  const messages = sides.flatMap(({ report, isUnresponsive }) => {
    const isRelevant = report !== undefined && (!isUnresponsive || report.term >= term);
    return (isRelevant ? readConflict(report) : undefined) ?? [];
  });
  return messages.length === 0
    ? undefined
    : { reason: "GenerationConflict", message: [...new Set(messages)].join(". Also, ") };
}
