/** KVM and KubeVirt accept this difference without scaling, because NTP can correct it. */
const TOLERANCE_PPM = 250;

/** Whether a host can run a guest's TSC frequency without scaling. Both frequencies have the same unit. */
export const isWithinTscTolerance = (guest: number, host: number): boolean =>
  Math.abs(guest - host) <= (host * TOLERANCE_PPM) / 1e6;
