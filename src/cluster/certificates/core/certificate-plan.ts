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
import { isRenewalDue, isWithinValidity, type ValidityPeriod } from "../../../lib/certificate-expiry.ts";

export type CaTiming = {
  /** Time that a new CA spends in the bundle before it starts signing. */
  readonly announceMs: number;
  /** Maximum lifetime of a certificate that the CA signs. */
  readonly leafMs: number;
};

export type CaState = {
  /** Undefined until the CA exists. */
  readonly current: ValidityPeriod | undefined;
  readonly next: ValidityPeriod | undefined;
  readonly isNextPublished: boolean;
  /** Time at which the current CA began signing. */
  readonly signingSinceMs: number;
  /** True while a replaced CA is still trusted, and `signingSinceMs` shows when its certificates expire. */
  readonly hasPrevious: boolean;
  readonly isRotationRequested: boolean;
};

export type CaAction = "create" | "announceNext" | "promoteNext" | "forgetPrevious" | "none";

/** A CA that was created under a wrong clock is invalid once the clock is right. */
const isValid = ({ notBeforeMs, notAfterMs }: ValidityPeriod, nowMs: number): boolean =>
  !isFromFuture(notBeforeMs, nowMs) && nowMs < notAfterMs;

const needsSuccessor = (validity: ValidityPeriod, nowMs: number): boolean =>
  !isValid(validity, nowMs) || isRenewalDue(validity, nowMs);

/** A successor that predates a valid CA was created under a clock that was behind, so its age is not that of its announcement. */
const isSuccessorUsable = (current: ValidityPeriod, next: ValidityPeriod, nowMs: number): boolean =>
  isValid(next, nowMs) && !isBackdatedBefore(next, current, nowMs);

/** True if `later` was created after `earlier` but is dated before it, although the dates of `earlier` are plausible. */
export const isBackdatedBefore = (later: ValidityPeriod, earlier: ValidityPeriod, nowMs: number): boolean =>
  isValid(earlier, nowMs) && isFromFuture(earlier.notBeforeMs, later.notBeforeMs);

/** Plans one step; the next step is decided when this one is done. */
export function planCa(state: CaState, nowMs: number, timing: CaTiming): CaAction {
  const { current, next } = state;
  if (current === undefined) {
    return "create";
  }
  if (next !== undefined) {
    if (!isSuccessorUsable(current, next, nowMs)) {
      return "announceNext";
    }
    const isPropagated = state.isNextPublished && nowMs >= next.notBeforeMs + timing.announceMs;
    return isPropagated ? "promoteNext" : "none";
  }
  if (state.isRotationRequested || needsSuccessor(current, nowMs)) {
    return "announceNext";
  }
  const lastLeafExpiresMs = state.signingSinceMs + timing.leafMs + timing.announceMs;
  return state.hasPrevious && nowMs > lastLeafExpiresMs ? "forgetPrevious" : "none";
}

export type LeafState = {
  /** Undefined while there is no certificate that can be used. */
  readonly leaf: ValidityPeriod | undefined;
  readonly isIssuedByCurrentCa: boolean;
  /** True if the certificate has the desired names and addresses. */
  readonly matchesSpec: boolean;
  readonly hasCurrentBundle: boolean;
};

export type LeafAction = "issue" | "replaceBundle" | "none";

/** `jitter` in [0, 1) advances renewal by up to a tenth of the lifetime, so that renewals are spread out. */
export function planLeaf(state: LeafState, nowMs: number, jitter = 0): LeafAction {
  const { leaf } = state;
  if (leaf === undefined || !state.isIssuedByCurrentCa || !state.matchesSpec || isRenewalDue(leaf, nowMs, jitter)) {
    return "issue";
  }
  // It was issued under a clock that was ahead, and peers refuse it until then.
  if (isFromFuture(leaf.notBeforeMs, nowMs)) {
    return "issue";
  }
  return planRetainedLeaf(state);
}

export const planRetainedLeaf = (state: LeafState): LeafAction => (state.hasCurrentBundle ? "none" : "replaceBundle");

/**
 * True if a holder retains its certificate because the new one is not valid by its clock. That ends with the last tenth of the
 * lifetime: if the clocks always differ, no new certificate is ever valid when it arrives.
 */
export const shouldRetainLeaf = (held: ValidityPeriod, issued: ValidityPeriod, nowMs: number): boolean =>
  !isWithinValidity(issued, nowMs) &&
  isWithinValidity(held, nowMs) &&
  held.notAfterMs - nowMs > (held.notAfterMs - held.notBeforeMs) / 10;
