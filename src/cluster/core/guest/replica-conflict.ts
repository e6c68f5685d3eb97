/** Replicas that report a generation ahead of the quorum's record or of their peer; see replication/core/generation.ts. */
import type { PairView } from "./pair-view.ts";

const REASONS: readonly string[] = ["RecordLost", "GenerationConflict"];

/** The last report of a lost node counts until an override begins a later term, because its volumes may be the newer ones. */
export function findGenerationConflict({
  sides,
  term,
}: PairView): { readonly reason: "GenerationConflict"; readonly message: string } | undefined {
  const messages = sides.flatMap(({ report, isUnresponsive }) => {
    const isRelevant = report !== undefined && (!isUnresponsive || report.term >= term);
    const found = isRelevant ? report.conditions.find(({ reason }) => REASONS.includes(reason)) : undefined;
    return found === undefined ? [] : [found.message];
  });
  return messages.length === 0
    ? undefined
    : { reason: "GenerationConflict", message: [...new Set(messages)].join(". Also, ") };
}
