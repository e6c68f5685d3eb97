/**
 * Which side of a pair sends the guest's recovery points: pure. The standby does while it is in sync, so that it costs the running
 * guest nothing; else the side that runs the guest.
 *
 *   primary: sends --the vault has a point of the end of an epoch--> offers --the standby's word--> rests
 *              ^                                                        |                             |
 *              +--------------- no word within the patience -----------+----- the session ends ------+
 *
 *   standby: rests --it knows what has changed since a point of the primary's--> sends --the session ends--> rests
 *
 * There is one message, `recoveryPoint {epoch, id}`: the vault has that point of the end of that epoch. From the primary it is the
 * offer, for with it the standby knows what the vault lacks. From the standby it is the word that this side sends from now on, and
 * it comes again with each of its points. So whatever is lost or late leaves no guest without a sender for long: a primary that
 * hears nothing goes on, and tells of its next point. Two senders are no harm, for the vault listens to one at a time.
 */
export type Duty = {
  readonly as: "primary" | "standby";
  readonly tag: "sends" | "offers" | "rests";
  /** The standby has left an offer of this session unanswered: the primary does not stop sending for another one. */
  readonly isUnanswered: boolean;
};

export type DutyEvent =
  /** The vault has a point that this side sent; `isTold`: the other side was sent word of it. */
  | { readonly tag: "kept"; readonly isTold: boolean }
  /** This side knows what has changed since a point that the other side has told of. */
  | { readonly tag: "learnt" }
  | { readonly tag: "patienceEnded" };

/** The duty that a side starts with whenever a session begins or ends. */
export const beginDuty = (as: Duty["as"]): Duty => ({
  as,
  tag: as === "primary" ? "sends" : "rests",
  isUnanswered: false,
});

export function followDuty(duty: Duty, event: DutyEvent): Duty {
  switch (event.tag) {
    case "kept": {
      const isOffer = duty.as === "primary" && duty.tag === "sends" && event.isTold && !duty.isUnanswered;
      return isOffer ? { ...duty, tag: "offers" } : duty;
    }
    case "learnt":
      return { ...duty, tag: duty.as === "primary" ? "rests" : "sends", isUnanswered: false };
    case "patienceEnded":
      return duty.tag === "offers" ? { ...duty, tag: "sends", isUnanswered: true } : duty;
  }
}
