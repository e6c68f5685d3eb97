/**
 * Rejoin decision for a side that is idle because its guest shut itself down. When the owner's node reboots, it forgets
 * the shutdown and boots the guest without notifying the other side, which is then needed as a standby again.
 *
 * The idle side decides this itself. A start request in the GuestPair would also reach the owner, and would boot the
 * guest after every shutdown for as long as it is set. A rejoining side boots nothing, because the peer owns the guest
 * in the term in which this side stopped, or in a later one.
 */
import type { SideStatus } from "./side-status.ts";

/** Time of the shutdown, and the quorum term at that time; 0 if the engine knew none. */
export type SideShutdown = { readonly at: string; readonly term: number };

export type PeerRoleReport = Pick<SideStatus, "node" | "role" | "state" | "term" | "primaryNode" | "reportedAt">;

/**
 * The owner's last report before a shutdown also shows the guest as running, and remains if its node is lost. So a
 * report counts only if it is later by more than the clock skew. A primary reports at least once a minute.
 */
const CLOCK_SKEW_MS = 30_000;

export function shouldRejoin(shutdown: SideShutdown, peer: PeerRoleReport): boolean {
  const runsAlone = peer.role === "primary" && peer.state === "alone" && peer.primaryNode === peer.node;
  const isOwner = shutdown.term > 0 && peer.term >= shutdown.term;
  return runsAlone && isOwner && Date.parse(peer.reportedAt) - Date.parse(shutdown.at) >= CLOCK_SKEW_MS;
}
