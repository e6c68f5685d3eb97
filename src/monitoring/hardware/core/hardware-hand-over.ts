/**
 * Selection of the guest that an agent hands over when its hardware predicts a failure, on plain hosts without an
 * operator. A guest moves only to a peer that reports no predicted failure, and from which no guest was recently
 * evacuated.
 */
export type GuestOnHardware = {
  readonly guest: string;
  readonly isProtectedPrimary: boolean;
  /** The peer's agent is reachable, its uplinks work, and its hardware predicts no failure. */
  readonly isPeerHealthy: boolean;
  /** Time since the last hand-over request, in milliseconds. */
  readonly sinceRequestMs: number;
};

const RETRY_INTERVAL_MS = 60_000;

/** One guest at a time, because each hand-over is followed by a copy over the same links. */
export const chooseGuestToMove = (guests: readonly GuestOnHardware[]): string | undefined =>
  guests.find(
    ({ isProtectedPrimary, isPeerHealthy, sinceRequestMs }) =>
      isProtectedPrimary && isPeerHealthy && sinceRequestMs >= RETRY_INTERVAL_MS,
  )?.guest;
