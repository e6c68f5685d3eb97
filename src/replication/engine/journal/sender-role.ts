/**
 * Sender election: the pure state machine that decides which side of a pair sends the guest's recovery points. The standby sends
 * while it is in sync, which costs the running guest nothing; otherwise the primary does.
 *
 *   primary: sending --the vault stores a point at an epoch's end--> offering --the standby accepts--> idle
 *              ^                                                        |                               |
 *              +---------------------- timeout -------------------------+------ the session ends -------+
 *
 *   standby: idle --it knows the changes since a point of the primary--> sending --the session ends--> idle
 *
 * The only message is `recoveryPoint {epoch, id}`: the vault has that point for the end of that epoch. From the primary it is the
 * offer, because it lets the standby determine the changed blocks. From the standby it is the acceptance, which is repeated with
 * each of its points. So a lost or late message leaves no guest without a sender for long: after a timeout the primary continues,
 * and announces its next point. Two senders do no harm, because the vault accepts one at a time.
 */
export type SenderRole = {
  readonly as: "primary" | "standby";
  readonly tag: "sending" | "offering" | "idle";
  /** True if an offer of this session has timed out. The primary then keeps sending during later offers. */
  readonly hasOfferTimedOut: boolean;
};

export type SenderRoleEvent =
  /** The vault has stored a point from this side. `isAnnounced` is true if the other side was notified. */
  | { readonly tag: "stored"; readonly isAnnounced: boolean }
  /** This side knows what has changed since a point that the other side has announced. */
  | { readonly tag: "peerPointApplied" }
  | { readonly tag: "timedOut" };

/** The role that a side starts with whenever a session begins or ends. */
export const initialSenderRole = (as: SenderRole["as"]): SenderRole => ({
  as,
  tag: as === "primary" ? "sending" : "idle",
  hasOfferTimedOut: false,
});

export function stepSenderRole(role: SenderRole, event: SenderRoleEvent): SenderRole {
  switch (event.tag) {
    case "stored": {
      const isOffer = role.as === "primary" && role.tag === "sending" && event.isAnnounced && !role.hasOfferTimedOut;
      return isOffer ? { ...role, tag: "offering" } : role;
    }
    case "peerPointApplied":
      return { ...role, tag: role.as === "primary" ? "idle" : "sending", hasOfferTimedOut: false };
    case "timedOut":
      return role.tag === "offering" ? { ...role, tag: "sending", hasOfferTimedOut: true } : role;
  }
}
