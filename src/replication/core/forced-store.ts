/**
 * Overrides that follow from `twinrun pair force-sole`. Pure.
 *
 * The lost server may have run a VM alone, which the remaining copy of its record does not show. So the grant that lets the other
 * replica continue is recorded as an override. Its basis is the generation that an ordinary grant would have given: a replica that
 * returns is retired if it has forked, instead of pausing the VM, and is resynced otherwise (generation.ts).
 */
import { advanceAsOwner } from "./generation.ts";
import { forceRecord, type QuorumRecord, type QuorumRequest } from "./quorum-record.ts";

export const FORCE_SOLE_USER = "twinrun pair force-sole";

type Grant = {
  readonly before: QuorumRecord | undefined;
  readonly request: QuorumRequest;
  readonly record: QuorumRecord;
};

/** Returns the record to store for a grant. `forcedAt` is undefined unless the store decides alone by an override. */
export function applyStoreOverride({ before, request, record }: Grant, forcedAt: string | undefined): QuorumRecord {
  const { tag } = request.change;
  const endsSync = before?.peerState === "InSync" && (tag === "takeOver" || tag === "runAlone");
  if (forcedAt === undefined || !endsSync || before.override?.at === forcedAt) {
    return record;
  }
  const granted = advanceAsOwner(undefined, record);
  const basis = tag === "takeOver" ? granted : { ...granted, termStartVersion: 0, syncedVersion: before.version };
  // A lost standby may have taken over, and so used the next term.
  const term = tag === "takeOver" ? before.term : before.term + 1;
  const override = { who: FORCE_SOLE_USER, why: "the other server of the pair store is lost", at: forcedAt, basis };
  return forceRecord(before, request, { tag: "force", peer: record.peer, term, override });
}
