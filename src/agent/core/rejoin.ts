/**
 * Whether a side that rests, because its guest shut itself down, is needed as a standby again. The owner's node forgets the shutdown
 * when it reboots, and boots the guest; nothing tells the other side of that.
 *
 * The resting side decides this for itself. A start that is asked for in the GuestPair would reach the owner as well, and would boot
 * the guest whenever it is shut down while that request stands. A side that rejoins boots nothing, because it is not the owner: the
 * peer owns the guest in the term in which this side ended, or in a later one.
 */
import { type SideStatus } from "./side-status.ts";

/** When a side began to rest, and the term of the quorum's record then; 0 if its engine knew none. */
export type SideRest = { readonly at: string; readonly term: number };

export type PeerWord = Pick<SideStatus, "node" | "role" | "state" | "term" | "primaryNode" | "reportedAt">;

/**
 * The owner's last report from before a shutdown says that it runs the guest, too, and stays if its node is lost. So only a report
 * counts that is later by more than clocks differ. A side that runs a guest reports at least once a minute.
 */
const LATER_MS = 30_000;

export function isToRejoin(rest: SideRest, peer: PeerWord): boolean {
  const runsAlone = peer.role === "primary" && peer.state === "alone" && peer.primaryNode === peer.node;
  const isOwner = rest.term > 0 && peer.term >= rest.term;
  return runsAlone && isOwner && Date.parse(peer.reportedAt) - Date.parse(rest.at) >= LATER_MS;
}
