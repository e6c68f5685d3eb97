/** Parser for size flags. */
import { usageError } from "./cli-failure.ts";
import { parseQuantity } from "./quantity.ts";

/** Parses a size into bytes; undefined if none is given. Throws UsageWrong unless it is a quantity above 0. */
export function parseSize(flag: string, given: string | undefined): number | undefined {
  const bytes = given === undefined ? undefined : parseQuantity(given);
  if (given !== undefined && (bytes === undefined || !(bytes > 0))) {
    throw usageError(`--${flag} must be a size such as 20Gi, not ${given}`);
  }
  return bytes;
}
