/** Identifies the recovery order of a failback. Separate from the schemas, because the courier must not load zod. */

/** The policy name in a GuestPair during and after a failback. */
export const RETURN_POLICY = "twinrun-return";

/** A DRPolicy may have that name, too. */
export const isOrderOfReturn = (order: {
  readonly policy: string;
  readonly guest: { readonly uid: string };
}): boolean => order.policy === RETURN_POLICY && order.guest.uid.startsWith("return-");
