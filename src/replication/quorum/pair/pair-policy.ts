/**
 * Policy of the pair store: when a server waives, starts and claims a view. Pure.
 *
 * pair-copy.ts keeps the copies consistent whatever is decided here. The policy keeps the store available, above all on
 * the server that runs the VMs.
 */
import type { QuorumRecord } from "../../core/quorum-record.ts";
import type { ReadPurpose } from "../record-store.ts";
import { isPartner, type PairCopy, startView, waiveView } from "./pair-copy.ts";

/** The number of VMs that each server owns. */
export type OwnerCounts = { readonly own: number; readonly peer: number };

export type ViewSituation = {
  /** The view may have been claimed, by this process or an earlier one, so the peer could no longer win it. */
  readonly mustRenew: boolean;
  readonly isStopping: boolean;
  readonly isPeerStopping: boolean;
  /** The id of the witness that each server reaches now. */
  readonly witness: string | undefined;
  readonly peerWitness: string | undefined;
  /** Neither server has been able to use a witness for some time. */
  readonly isWitnessLost: boolean;
  readonly counts: OwnerCounts;
};

/** Three heartbeats. Host probes wait as long with this store (core/host-probe.ts). */
const URGENT_SILENCE_MS = 150;
/** Longer than the default detection timeouts, so that the engines' requests decide which server claims first. */
const IDLE_SILENCE_MS = 3_000;
const URGENT_HEAD_START_MS = 100;
const IDLE_HEAD_START_MS = 500;

/** Call this only when the peer's copy has just arrived and its disk works: a waiver to a dead peer stops the store. */
export function decideView<Records>(
  own: PairCopy<Records>,
  peer: PairCopy<Records>,
  situation: ViewSituation,
): PairCopy<Records> {
  if (own.standing === "Sole") {
    const witness = situation.witness ?? situation.peerWitness;
    const shouldStart = !situation.isPeerStopping && (witness !== undefined || shouldHandOver(situation));
    return shouldStart ? startView(own, peer, witness ?? own.witness) : own;
  }
  return peer.view === own.view && isPartner(own, peer) && shouldWaive(own, situation) ? waiveView(own) : own;
}

/** Without a witness, a view is started only to be waived, which makes the peer Sole. */
const shouldHandOver = ({ isStopping, isWitnessLost, counts }: ViewSituation): boolean =>
  isStopping || (isWitnessLost && counts.peer > counts.own);

function shouldWaive<Records>(own: PairCopy<Records>, situation: ViewSituation): boolean {
  const { mustRenew, isStopping, isPeerStopping, isWitnessLost, witness, counts } = situation;
  if (isStopping || isPeerStopping) {
    return isStopping; // A waiver to a stopping peer would hand the store back to it.
  }
  // Only the leader, so that two servers with different witnesses do not take turns.
  const hasOtherWitness = own.id === own.leader && witness !== undefined && witness !== own.witness;
  return mustRenew || hasOtherWitness || (isWitnessLost && !isPreferred(own, counts));
}

const isPreferred = <Records>({ id, leader }: PairCopy<Records>, { own, peer }: OwnerCounts): boolean =>
  own === peer ? id === leader : own > peer;

/** A standby that is in sync reads the record only when it is about to take over. */
export const isUrgentRead = (record: QuorumRecord | undefined, purpose: ReadPurpose | undefined): boolean =>
  purpose === "change" || (record?.peerState === "InSync" && record.peer === purpose?.node);

export type ClaimSituation = {
  readonly silentMs: number;
  /** The time since an engine first requested a change during this silence. */
  readonly requestedMs: number | undefined;
  readonly counts: OwnerCounts;
};

/**
 * A server claims when an engine needs it, so the engines' timing carries over: a primary is earlier than a standby,
 * and a node with a failed uplink or disk is later than both. If both servers run VMs, the one with more has a head start.
 */
export function isClaimDue<Records>(
  own: PairCopy<Records>,
  { silentMs, requestedMs, counts }: ClaimSituation,
): boolean {
  const isFirst = isPreferred(own, counts);
  const waitMs = isFirst || counts.own === 0 ? 0 : URGENT_HEAD_START_MS;
  const isUrgent = requestedMs !== undefined && requestedMs >= waitMs && silentMs >= URGENT_SILENCE_MS;
  return isUrgent || silentMs >= IDLE_SILENCE_MS + (isFirst ? 0 : IDLE_HEAD_START_MS);
}
