/**
 * When authorities and certificates are made anew.
 *
 *   no authority --create--> signing --two thirds of its life, or asked for--> signing, next announced
 *                               ^                                                     |
 *                               +--------- everybody has heard of the next one -------+
 *
 * An authority that is announced stands in the bundle everybody trusts, but signs nothing until each peer has had the time to
 * take the bundle up; that is why no connection fails in a rotation. One that has been replaced stays in the bundle until
 * whatever it signed has ended.
 */
import { isFromFuture } from "../../../lib/elapsed.ts";
import { CERTIFICATE_WARNING_MS } from "../../../lib/certificate-expiry.ts";

export type Life = { readonly notBeforeMs: number; readonly notAfterMs: number };

export type AuthorityTiming = {
  /** How long a new authority is in the bundle before it signs for the first time. */
  readonly announceMs: number;
  /** The longest life of a certificate that the authority signs. */
  readonly leafMs: number;
};

export type AuthorityState = {
  /** Undefined while there is no authority yet. */
  readonly current: Life | undefined;
  readonly next: Life | undefined;
  /** The published bundle holds the next one. */
  readonly isNextPublished: boolean;
  /** When the current authority began to sign. */
  readonly signingSinceMs: number;
  /** Whether an authority that was replaced is still trusted. */
  readonly hasPrevious: boolean;
  readonly isRotationAsked: boolean;
};

export type AuthorityAction = "create" | "announceNext" | "promoteNext" | "forgetPrevious" | "none";

/** An authority that was created under a wrong clock is invalid once the clock is right. */
const isValid = ({ notBeforeMs, notAfterMs }: Life, nowMs: number): boolean =>
  !isFromFuture(notBeforeMs, nowMs) && nowMs < notAfterMs;

const needsSuccessor = (life: Life, nowMs: number): boolean => !isValid(life, nowMs) || isDue(life, nowMs);

/** Plans one step; the next step is decided when this one is done. */
export function planAuthority(state: AuthorityState, nowMs: number, timing: AuthorityTiming): AuthorityAction {
  const { current, next } = state;
  if (current === undefined) {
    return "create";
  }
  if (next !== undefined) {
    if (!isValid(next, nowMs)) {
      return "announceNext";
    }
    const isHeardOf = state.isNextPublished && nowMs >= next.notBeforeMs + timing.announceMs;
    return isHeardOf ? "promoteNext" : "none";
  }
  if (state.isRotationAsked || needsSuccessor(current, nowMs)) {
    return "announceNext";
  }
  const lastLeafEndsMs = state.signingSinceMs + timing.leafMs + timing.announceMs;
  return state.hasPrevious && nowMs > lastLeafEndsMs ? "forgetPrevious" : "none";
}

export type LeafState = {
  /** Undefined while there is no certificate that can be used. */
  readonly leaf: Life | undefined;
  /** Whether the authority that signs now has issued the certificate. */
  readonly isOfCurrentAuthority: boolean;
  /** Names and addresses are those that are wanted now. */
  readonly isAsWanted: boolean;
  readonly hasCurrentBundle: boolean;
};

export type LeafAction = "issue" | "replaceBundle" | "none";

/** `early` in [0, 1): how much of the tenth of a life before the time is used, so that not all renew in the same moment. */
export function planLeaf(state: LeafState, nowMs: number, early = 0): LeafAction {
  const { leaf } = state;
  if (leaf === undefined || !state.isOfCurrentAuthority || !state.isAsWanted || isDue(leaf, nowMs, early)) {
    return "issue";
  }
  // It was issued under a clock that was ahead, and peers refuse it until then.
  if (isFromFuture(leaf.notBeforeMs, nowMs)) {
    return "issue";
  }
  return state.hasCurrentBundle ? "none" : "replaceBundle";
}

/** Renewal comes well before the warning, so that a warning always means that renewal has failed. */
const RENEWAL_MS = CERTIFICATE_WARNING_MS + 5 * 86_400_000;

/** A certificate is due at two thirds of its life, or earlier to stay ahead of the warning if it lives long enough for that. */
function isDue({ notBeforeMs, notAfterMs }: Life, nowMs: number, early = 0): boolean {
  const lifeMs = notAfterMs - notBeforeMs;
  const leftMs = Math.max(lifeMs / 3, lifeMs > 2 * RENEWAL_MS ? RENEWAL_MS : 0);
  return nowMs >= notAfterMs - leftMs - (lifeMs * early) / 10;
}
