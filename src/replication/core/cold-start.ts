/**
 * Cold start on either replica after a clean stop.
 *
 * A clean stop leaves the record InSync, and an owner boots only after `runAlone`, which makes it Stale. So while the record is
 * InSync in the term of the stop, the VM has not run since, and a standby that holds the end of that stop may request an ordinary
 * takeover. Both requests are made on the same version, so the quorum grants one of them. It needs no rule of its own for this.
 *
 * The owner checks its volumes before `runAlone`, so that one that cannot boot leaves this choice open.
 *
 * The standby then owns the VM but has only its disks, and its next engine boots them.
 */
import type { QuorumRecord } from "./quorum-record.ts";
import type { Side } from "./side-state.ts";
import type { Draft } from "./step.ts";

/** Explains why a standby must not start the VM. `stoppedTerm`: its volumes hold the end of a clean stop in that term. */
function findColdStartRefusal(
  { node, generation }: Side,
  record: QuorumRecord,
  stoppedTerm: number | undefined,
): string | undefined {
  if (stoppedTerm === undefined) {
    return "its volumes do not hold the end of a clean stop";
  }
  // Volumes that were rolled back to an earlier stop of the same term have missed the latest declaration.
  const isLaterSync = record.lastRequestId.endsWith(":declareInSync") && record.version !== generation?.syncedVersion;
  return record.peer === node && record.peerState === "InSync" && record.term === stoppedTerm && !isLaterSync
    ? undefined
    : `${record.owner} may have run the VM since it stopped`;
}

/** To be called whenever a waiting standby has read the record. A primary on a link is running the VM. */
export function claimColdStart(draft: Draft, stoppedTerm: number | undefined): Draft {
  const { side } = draft;
  const { ask, record, coldStart, links } = side;
  if (ask !== null && ask.request.expectedVersion === record?.version) {
    return ask.inFlight
      ? draft
      : draft.set({ ask: { ...ask, inFlight: true } }).add({ tag: "askQuorum", request: ask.request });
  }
  draft.set({ ask: null }); // A request on an older version can only be refused.
  if (coldStart !== "Claim" || links.length > 0 || record === null) {
    return draft;
  }
  const refusal = findColdStartRefusal(side, record, stoppedTerm);
  if (refusal === undefined) {
    return draft.requestChange({ tag: "takeOver" });
  }
  const message = `${side.node} cannot start the VM, because ${refusal}: start it on ${record.owner}`;
  return draft.add({ tag: "reportRefusal", code: "NotStandby", message });
}

/** An owner that waits leaves the choice open. Once the record is Stale there is none. */
export const defersColdStart = ({ coldStart, record }: Side): boolean =>
  coldStart === "Wait" && record?.peerState === "InSync";
