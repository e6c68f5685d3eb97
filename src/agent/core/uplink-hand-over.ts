/**
 * Switchover planning for healthy guests that clients cannot reach because an uplink of this node is down.
 *
 * A guest moves if the uplink has been down for longer than a flap, the peer's agent reports its uplinks as up, and the
 * standby is in sync; clients then see only a short pause. Otherwise it stays, because the peer could not serve them
 * better. A refused switchover is retried after a delay.
 */
export type UplinkView = {
  /** Time for which an uplink of this node has been down; 0 while all are up. */
  readonly downForMs: number;
  readonly guests: readonly GuestOnUplink[];
};

export type GuestOnUplink = {
  readonly guest: string;
  readonly isProtectedPrimary: boolean;
  /** The state of the peer's uplinks as last reported; undefined while the peer is silent. */
  readonly peerUplinksUp: boolean | undefined;
  /** Time since the last switchover request. */
  readonly sinceRequestMs: number;
};

/** An uplink that is down for longer than this counts as down. */
export const FLAP_MS = 500;
const RETRY_MS = 10_000;

export function planUplinkHandOver({ downForMs, guests }: UplinkView): readonly string[] {
  if (downForMs < FLAP_MS) {
    return [];
  }
  return guests
    .filter(
      ({ isProtectedPrimary, peerUplinksUp, sinceRequestMs }) =>
        isProtectedPrimary && peerUplinksUp === true && sinceRequestMs >= RETRY_MS,
    )
    .map(({ guest }) => guest);
}
