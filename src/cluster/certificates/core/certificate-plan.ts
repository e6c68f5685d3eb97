/**
 * Renewal schedule for CAs and certificates.
 *
 *   no CA --create--> signing --two thirds of its lifetime, or on request--> signing, next announced
 *                        ^                                                           |
 *                        +--------------- all peers trust the next CA ---------------+
 *
 * An announced CA is in the trust bundle but signs nothing until every peer has had time to load the bundle, so
 * rotation breaks no connection. A replaced CA stays in the bundle until all its certificates have expired.
 */
import { isFromFuture } from "../../../lib/elapsed.ts";
import { CERTIFICATE_WARNING_MS } from "../../../lib/certificate-expiry.ts";

export type Life = { readonly notBeforeMs: number; readonly notAfterMs: number };

export type AuthorityTiming = {
  /** Time that a new CA spends in the bundle before it starts signing. */
  readonly announceMs: number;
  /** Maximum lifetime of a certificate that the CA signs. */
  readonly leafMs: number;
};

export type AuthorityState = {
  /** Undefined until the CA exists. */
  readonly current: Life | undefined;
  readonly next: Life | undefined;
  readonly isNextPublished: boolean;
  /** Time at which the current CA began signing. */
  readonly signingSinceMs: number;
  /** True while a replaced CA is still trusted. */
  readonly hasPrevious: boolean;
  readonly isRotationAsked: boolean;
};

export type AuthorityAction = "create" | "announceNext" | "promoteNext" | "forgetPrevious" | "none";

/** A CA that was created under a wrong clock is invalid once the clock is right. */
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
  readonly isOfCurrentAuthority: boolean;
  /** True if the certificate has the desired names and addresses. */
  readonly isAsWanted: boolean;
  readonly hasCurrentBundle: boolean;
};

export type LeafAction = "issue" | "replaceBundle" | "none";

/** `early` in [0, 1) advances renewal by up to a tenth of the lifetime, so that renewals are spread out. */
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

/** A certificate is due at two thirds of its lifetime, or earlier to stay ahead of the warning if it lives long enough. */
function isDue({ notBeforeMs, notAfterMs }: Life, nowMs: number, early = 0): boolean {
  const lifeMs = notAfterMs - notBeforeMs;
  const leftMs = Math.max(lifeMs / 3, lifeMs > 2 * RENEWAL_MS ? RENEWAL_MS : 0);
  return nowMs >= notAfterMs - leftMs - (lifeMs * early) / 10;
}
