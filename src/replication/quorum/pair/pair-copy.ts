/**
 * Replication rules of the pair store: one server's copy of the quorum records, and what keeps two copies consistent. Pure.
 *
 *   Paired --the witness grants this view, or the peer waives it--> Sole --the peer has waived--> Paired, next view
 *      \--waive, or the peer is Sole--> Waived --the next view arrives--> Paired
 *
 * A server stores its copy durably before it sends it, and any copy may be lost, delayed or duplicated. At most one
 * server is ever Sole in a view, and only that server starts the next one. Each rule returns `own` itself if it does
 * not apply.
 */
import type { Witness } from "./witness.ts";

export type PairCopy<Records> = {
  /** Random, and new with every empty directory, so that a replaced disk inherits no role. */
  readonly id: string;
  /** 0 until the copy has met another. */
  readonly view: number;
  /** The ids of the view's two copies. */
  readonly leader: string;
  readonly follower: string;
  /** The id of the only witness that may grant this view. */
  readonly witness: string;
  readonly standing: "Paired" | "Sole" | "Waived";
  /** Grows with every change of the records. */
  readonly sequence: number;
  readonly records: Records;
};

/** More views than a lost server can have started without this one. */
const VIEWS_PER_OVERRIDE = 1_000_000;

export const createEmptyCopy = <Records>(id: string, records: Records): PairCopy<Records> => ({
  id,
  view: 0,
  leader: "",
  follower: "",
  witness: "",
  standing: "Waived",
  sequence: 0,
  records,
});

export function receiveCopy<Records>(own: PairCopy<Records>, peer: PairCopy<Records>): PairCopy<Records> {
  if (peer.view > own.view) {
    const isInvited = peer.standing !== "Sole" && peer.follower === own.id;
    return { ...peer, id: own.id, standing: isInvited ? "Paired" : "Waived" };
  }
  return peer.view < own.view || own.standing === "Sole" ? own : receiveInView(own, peer);
}

function receiveInView<Records>(own: PairCopy<Records>, peer: PairCopy<Records>): PairCopy<Records> {
  switch (peer.standing) {
    case "Sole": {
      // A waived copy follows the records too, as the basis for a manual override.
      const isCurrent = own.standing === "Waived" && own.sequence >= peer.sequence;
      return isCurrent ? own : { ...peer, id: own.id, standing: "Waived" };
    }
    case "Waived":
      return acceptWaiver(own, peer);
    case "Paired": {
      const isNewer = own.standing === "Paired" && own.id === own.follower && peer.sequence > own.sequence;
      return isNewer ? { ...own, sequence: peer.sequence, records: peer.records } : own;
    }
  }
}

/** If both have waived, the leader continues. Of two empty copies, the one with the lower id does. */
function acceptWaiver<Records>(own: PairCopy<Records>, peer: PairCopy<Records>): PairCopy<Records> {
  if (own.view === 0) {
    return own.id < peer.id ? { ...own, view: 1, leader: own.id, follower: peer.id, standing: "Sole" } : own;
  }
  const mayContinue = own.id === own.leader || own.standing === "Paired";
  return mayContinue && isPartner(own, peer) ? { ...own, standing: "Sole" } : own;
}

/** True if these are the two copies of `own`'s view. A replaced server is a stranger until the next view. */
export const isPartner = <Records>({ id, leader, follower }: PairCopy<Records>, peer: PairCopy<Records>): boolean =>
  (id === leader && peer.id === follower) || (id === follower && peer.id === leader);

/**
 * Ends split brain, which only a pair without a witness can have. The leader merges the follower's records, and the
 * follower yields once the leader has them all. `merge` returns `own` itself if `other` adds nothing.
 */
export function mergeCopy<Records>(
  own: PairCopy<Records>,
  peer: PairCopy<Records>,
  merge: (own: Records, other: Records) => Records,
): PairCopy<Records> {
  if (own.standing !== "Sole" || peer.standing !== "Sole" || own.view !== peer.view || !isPartner(own, peer)) {
    return own;
  }
  if (own.id === own.follower) {
    return merge(peer.records, own.records) === peer.records ? { ...peer, id: own.id, standing: "Waived" } : own;
  }
  const records = merge(own.records, peer.records);
  return records === own.records ? own : { ...own, sequence: own.sequence + 1, records };
}

/**
 * Only the view's own witness may grant it, so two servers never win it at different ones. Without a witness, silence
 * proves nothing until this process has entered a view: the peer may have continued alone and then lost power.
 */
export const mayClaimView = <Records>(
  own: PairCopy<Records>,
  witness: Pick<Witness, "kind" | "id">,
  hasEnteredView: boolean,
): boolean => own.standing === "Paired" && witness.id === own.witness && (witness.kind !== "none" || hasEnteredView);

export const waiveView = <Records>(own: PairCopy<Records>): PairCopy<Records> =>
  own.standing === "Paired" ? { ...own, standing: "Waived" } : own;

export const acceptGrant = <Records>(own: PairCopy<Records>, view: number): PairCopy<Records> =>
  own.standing === "Paired" && own.view === view ? { ...own, standing: "Sole" } : own;

export const startView = <Records>(
  own: PairCopy<Records>,
  peer: PairCopy<Records>,
  witness: string,
): PairCopy<Records> =>
  own.standing === "Sole" && peer.standing === "Waived" && peer.view === own.view
    ? { ...own, view: own.view + 1, leader: own.id, follower: peer.id, witness, standing: "Paired" }
    : own;

/**
 * Manual override. The view jumps past any that the lost server may have reached, so that it yields if it returns after
 * all. The wall clock keeps that true for an empty copy, which knows nothing of earlier overrides.
 */
export const forceSole = <Records>(own: PairCopy<Records>, epochMs: number): PairCopy<Records> => ({
  ...own,
  view: Math.max(own.view + VIEWS_PER_OVERRIDE, epochMs),
  leader: own.id,
  follower: "",
  standing: "Sole",
});

/** True from an override until the next view. */
export const isForcedSole = <Records>({ standing, follower }: PairCopy<Records>): boolean =>
  standing === "Sole" && follower === "";

export const mayServe = <Records>({ standing, id, leader }: PairCopy<Records>): boolean =>
  standing === "Sole" || (standing === "Paired" && id === leader);

/**
 * True once an operation that left the copy as `written` may be answered. `own` is the durable copy. `peer` must have
 * been sent after the operation began, because a read does not change the sequence.
 */
export function isCommitted<Records>(
  own: PairCopy<Records>,
  peer: PairCopy<Records> | undefined,
  written: PairCopy<Records>,
): boolean {
  if (own.view !== written.view || own.sequence < written.sequence || !mayServe(own)) {
    return false;
  }
  const isEchoed = peer?.view === own.view && peer.id === own.follower && peer.standing === "Paired";
  return own.standing === "Sole" || (isEchoed && peer.sequence >= written.sequence);
}
