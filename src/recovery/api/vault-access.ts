/** The control requests that `kubectl twinrun vault` may send to the chart's vault, by the access that they need. */
const READ_TAGS = ["status", "points", "group", "report"];
/** The chart's vault runs no VMs, so `start` and the like are missing. */
const WRITE_TAGS = ["verify", "test", "export", "stop", "confirm", "remove"];

/** Undefined for a request that no access allows. */
export function findVaultAccess(tag: unknown): "read" | "write" | undefined {
  if (READ_TAGS.some((each) => each === tag)) {
    return "read";
  }
  return WRITE_TAGS.some((each) => each === tag) ? "write" : undefined;
}
