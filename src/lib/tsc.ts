/** KVM and KubeVirt accept this difference without scaling, because NTP can correct it. */
const TOLERANCE_PPM = 250;

/** Whether a host can run a guest's TSC frequency without scaling. Both frequencies have the same unit. */
export const isWithinTscTolerance = (guest: number, host: number): boolean =>
  Math.abs(guest - host) <= (host * TOLERANCE_PPM) / 1e6;

/** A frequency in Hz, from a number or its decimal text; undefined for anything else, such as KubeVirt's 0 for unknown. */
export const parseTscFrequency = (value: unknown): number | undefined =>
  (typeof value === "number" || typeof value === "string") && /^[1-9][0-9]{3,11}$/.test(String(value))
    ? Number(value)
    : undefined;
