/**
 * Cold start on either replica, after a clean stop or a blackout.
 *
 * A clean stop leaves the record InSync, and an owner boots only after `runAlone`, which makes it Stale. So while the record is
 * InSync in the term of the stop, the VM has not run since, and a standby that holds the end of that stop may request an ordinary
 * takeover. Both requests are made on the same version, so the quorum grants one of them. It needs no rule of its own for this.
 *
 * The same holds after a blackout for a standby that was declared in sync in a session with durable commits: while that declaration
 * stands, clients have seen no commit that is not on its storage. It needs no request for this, but waits until any output lease has
 * expired, and an owner that is alive or has returned too could ask first.
 *
 * The owner checks its volumes before `runAlone`, so that one that cannot boot leaves this choice open. A server that was reverted to
 * a snapshot has no trace of its later writes, so that check includes a query of the standby. Only a silent one is given up,
 * and only if it has not reported later writes before.
 *
 * The standby then owns the VM but has only its disks, and its next engine boots them.
 */
import type { Message } from "./messages.ts";
import type { QuorumRecord } from "./quorum-record.ts";
import type { Declaration } from "./replica-record.ts";
import type { Side, StandbyState } from "./side-state.ts";
import type { Draft } from "./step.ts";

type Waiting = Extract<StandbyState, { readonly tag: "waiting" }>;

/** Volumes that were rolled back to an earlier session of the same term have missed the latest declaration. */
function isStillDeclared(
  { node, record }: Pick<Side, "node" | "record">,
  { term, version }: { readonly term: number; readonly version: number | undefined },
): boolean {
  const isLaterSync = record?.lastRequestId.endsWith(":declareInSync") === true && record.version !== version;
  return record?.peer === node && record.peerState === "InSync" && record.term === term && !isLaterSync;
}

/**
 * True if a standby is known to have every confirmed commit. Without a session only a quorum that responds can show that, because
 * the owner may have run alone since the record was last read. A standby in a session reads no record, so its own may be older.
 */
export function hasAllCommits(
  side: Pick<Side, "node" | "record" | "recordConflict" | "state">,
  durableSince: Declaration | undefined,
  isQuorumResponding: boolean,
): boolean {
  const { state, record, recordConflict } = side;
  if (durableSince === undefined) {
    return false;
  }
  if (state.tag === "holding" && state.link !== null) {
    return (record?.version ?? 0) < durableSince.version || isStillDeclared(side, durableSince);
  }
  return isQuorumResponding && recordConflict === undefined && isStillDeclared(side, durableSince);
}

/** Explains why a standby must not start the VM. `stoppedTerm`: its volumes hold the end of a clean stop in that term. */
function findColdStartRefusal(side: Side, record: QuorumRecord, stoppedTerm: number | undefined): string | undefined {
  if (stoppedTerm === undefined) {
    return "its volumes do not hold the end of a clean stop";
  }
  return isStillDeclared(side, { term: stoppedTerm, version: side.generation?.syncedVersion })
    ? undefined
    : `${record.owner} may have run the VM since it stopped`;
}

/** A primary on a link is running the VM. While a stopped VM is being started, its owner's volumes may have been changed. */
const mayBootAfterBlackout = (side: Side, { durableSince }: Waiting): boolean =>
  durableSince !== undefined &&
  side.links.length === 0 &&
  (side.coldStart ?? "Claim") === "Claim" &&
  isStillDeclared(side, durableSince);

/** To be called whenever a waiting standby has read the record. */
export function claimColdStart(draft: Draft, state: Waiting): Draft {
  const { ask, record, timers } = draft.side;
  if (ask !== null && ask.request.expectedVersion === record?.version && (ask.inFlight || ask.mayBeDelivered)) {
    return ask.inFlight
      ? draft
      : draft.set({ ask: { ...ask, inFlight: true } }).add({ tag: "askQuorum", request: ask.request });
  }
  draft.set({ ask: null }); // It has not arrived, or is on an older version and can only be refused.
  if (mayBootAfterBlackout(draft.side, state)) {
    return timers.includes("bootGrace") ? draft : draft.arm("bootGrace");
  }
  return claimAfterStop(draft.disarm("bootGrace"), state);
}

function claimAfterStop(draft: Draft, state: Waiting): Draft {
  const { record, coldStart, links } = draft.side;
  if (coldStart !== "Claim" || links.length > 0 || record === null) {
    return draft;
  }
  const refusal = findColdStartRefusal(draft.side, record, state.stoppedTerm);
  if (refusal === undefined) {
    return draft.requestChange({ tag: "takeOver" });
  }
  const message = `${draft.side.node} cannot start the VM, because ${refusal}: start it on ${record.owner}`;
  return draft.add({ tag: "reportRefusal", code: "NotStandby", message });
}

/** To be called when a waiting standby's `bootGrace` has passed, without a link and with a quorum that responds. */
export const claimAfterBlackout = (draft: Draft, state: Waiting): Draft =>
  mayBootAfterBlackout(draft.side, state) ? draft.requestChange({ tag: "takeOver" }) : draft;

/** An owner that waits leaves the choice open. Once the record is Stale there is none. */
export const defersColdStart = ({ coldStart, record }: Side): boolean =>
  coldStart === "Wait" && record?.peerState === "InSync";

/** After a blackout the standby's QEMU may start later than the owner's. Its `bootGrace` is longer than these. */
const STANDBY_QUERY_MS = { inSync: 8_000, stale: 3_000, stopped: 1_000 };

/**
 * Returns how long an owner waits for its peer's response before it boots, or undefined if that cannot be ahead. A stale peer is
 * ahead if this server took over from it, and was reverted afterwards.
 *
 * `stoppedTerm`: the owner's volumes hold the end of a clean stop in that term. If the record is still that of the stop, the peer
 * is ahead only if the quorum was reverted too, and then it listens without a QEMU.
 */
export function planStandbyQueryMs(
  { record, peer, generation }: Pick<Side, "record" | "peer" | "generation">,
  stoppedTerm: number | undefined,
): number | undefined {
  if (record?.peer !== peer) {
    return undefined;
  }
  if (record.peerState === "Stale") {
    return generation === undefined ? undefined : STANDBY_QUERY_MS.stale;
  }
  const isStillStopped = stoppedTerm === record.term && generation?.syncedVersion === record.version;
  return isStillStopped ? STANDBY_QUERY_MS.stopped : STANDBY_QUERY_MS.inSync;
}

/** True if the response to a hello shows that the standby has writes that the owner lacks. It checks that before anything else. */
export const isStandbyAhead = (response: Message | undefined): response is Extract<Message, { tag: "refuse" }> =>
  response?.tag === "refuse" && (response.code === "PrimaryOutdated" || response.code === "Diverged");

/** True if an earlier query still forbids the boot. That ends with the standby's welcome, or with a new term, as in an override. */
export const isStillBehind = (
  yieldedInTerm: number | undefined,
  term: number,
  response: Message | undefined,
): boolean => yieldedInTerm === term && response?.tag !== "welcome";
