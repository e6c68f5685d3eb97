/**
 * Which guests an agent hands over by itself because its hardware predicts a failure: on plain hosts, where no operator does. A
 * guest goes only to a peer that says that it predicts none, and from which no guest has fled lately.
 */
export type GuestOnHardware = {
  readonly guest: string;
  readonly isProtectedPrimary: boolean;
  /** The peer's agent is heard, its uplinks work, and its hardware predicts no failure. */
  readonly isPeerSound: boolean;
  /** How long ago a hand-over was last asked for, in milliseconds. */
  readonly askedBeforeMs: number;
};

const ASK_AGAIN_MS = 60_000;

/** One guest at a time, because each hand-over is followed by a copy over the same links. */
export const chooseGuestToMove = (guests: readonly GuestOnHardware[]): string | undefined =>
  guests.find(
    ({ isProtectedPrimary, isPeerSound, askedBeforeMs }) =>
      isProtectedPrimary && isPeerSound && askedBeforeMs >= ASK_AGAIN_MS,
  )?.guest;
