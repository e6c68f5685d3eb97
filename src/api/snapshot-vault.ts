/** Names of what the chart value `snapshots.enabled` sets up. The chart uses the same names. */

/** The DRPolicy that a VM without one gets with its first snapshot, and the site as which it sends. */
export const SNAPSHOT_POLICY = "twinrun-snapshots";
/** The certificate of that site. */
export const SNAPSHOT_TLS_SECRET = "twinrun-snapshots-tls";

export const choosePolicyName = (spec: {
  readonly disasterRecovery?: { readonly policyRef: { readonly name: string } } | undefined;
}): string => spec.disasterRecovery?.policyRef.name ?? SNAPSHOT_POLICY;
