/** Formats a Kubernetes timestamp (RFC 3339, without fractional seconds). */
export const encodeTime = (timeMs: number): string => new Date(timeMs).toISOString().replace(/[.][0-9]+Z$/, "Z");
