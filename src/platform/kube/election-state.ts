/**
 * Leader election rules for a Lease. Pure.
 *
 * Wall clocks of different hosts are never compared: expiry is measured on the local clock, from when the last renewal
 * was observed. This is safe because a leader steps down `leaseMs - renewMs` before another may start, counted from
 * before it sent the renewal.
 */
export type ElectionTiming = {
  /** A holder that did not renew for this long may be replaced. */
  readonly leaseMs: number;
  /** A leader that could not renew its Lease for this long steps down. */
  readonly renewMs: number;
  readonly retryMs: number;
};

/** The spec of a coordination.k8s.io/v1 Lease; times are `2026-11-27T16:00:00.000000Z`. */
export type LeaseSpec = {
  readonly holderIdentity?: string | undefined;
  readonly leaseDurationSeconds?: number | undefined;
  readonly acquireTime?: string | undefined;
  readonly renewTime?: string | undefined;
  readonly leaseTransitions?: number | undefined;
};

/** The version of the Lease that was seen, and when it was seen for the first time. */
export type Observation = { readonly resourceVersion: string; readonly sinceMs: number };

/** An unchanged version is not a sign of life, so it keeps its first timestamp. */
export function observeLease(
  before: Observation | undefined,
  resourceVersion: string | undefined,
  nowMs: number,
): Observation | undefined {
  if (resourceVersion === undefined) {
    return undefined;
  }
  return before?.resourceVersion === resourceVersion ? before : { resourceVersion, sinceMs: nowMs };
}

export type Candidate = { readonly identity: string; readonly nowMs: number; readonly timing: ElectionTiming };

/** Whether the lease is free, ours, or its holder has been silent for too long. */
export function mayAcquireLease(
  spec: LeaseSpec | undefined,
  observation: Observation | undefined,
  { identity, nowMs, timing }: Candidate,
): boolean {
  const holder = spec?.holderIdentity ?? "";
  if (holder === "" || holder === identity) {
    return true;
  }
  // The holder may be configured with a different duration.
  const leaseMs = Math.max(timing.leaseMs, (spec?.leaseDurationSeconds ?? 0) * 1_000);
  return observation !== undefined && nowMs - observation.sinceMs >= leaseMs;
}

/** The spec that acquires or renews the Lease. */
export function acquireLeaseSpec(
  spec: LeaseSpec | undefined,
  { identity, timing }: Omit<Candidate, "nowMs">,
  wallTime: string,
): LeaseSpec {
  const isRenewal = spec?.holderIdentity === identity;
  return {
    holderIdentity: identity,
    leaseDurationSeconds: Math.ceil(timing.leaseMs / 1_000),
    acquireTime: isRenewal ? (spec.acquireTime ?? wallTime) : wallTime,
    renewTime: wallTime,
    leaseTransitions: (spec?.leaseTransitions ?? 0) + (isRenewal || spec === undefined ? 0 : 1),
  };
}

/** Names no holder, so that the next candidate need not wait. */
export function releaseLeaseSpec(spec: LeaseSpec, wallTime: string): LeaseSpec {
  return { ...spec, holderIdentity: "", leaseDurationSeconds: 1, renewTime: wallTime };
}
