/** Identifies the recovery spec of a failback. Separate from the schemas, because the courier must not load zod. */

/** The policy name in a GuestPair during and after a failback. */
export const FAILBACK_POLICY = "twinrun-return";

/** A DRPolicy may have that name, too. */
export const isFailbackSpec = (spec: { readonly policy: string; readonly guest: { readonly uid: string } }): boolean =>
  spec.policy === FAILBACK_POLICY && spec.guest.uid.startsWith("return-");
