export type Backoff = { readonly firstMs: number; readonly maxMs: number };

/** The delay before the next attempt. It is `firstMs` after the first failure, and doubles with each further one. */
export const backOff = ({ firstMs, maxMs }: Backoff, failuresBefore: number): number =>
  Math.min(maxMs, firstMs * 2 ** Math.min(failuresBefore, DOUBLINGS_MAX));

/** After years of failures the power would be Infinity, whose product with a `firstMs` of 0 is NaN. */
const DOUBLINGS_MAX = 40;
