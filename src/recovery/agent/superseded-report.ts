/**
 * Status reports for a superseded guest where no courier provides one: a side whose boot was refused sends no points,
 * and a failback courier reports only on the disks.
 */
import type { CourierReport, GuestLocation } from "../../replication/core/journal/recovery-spec.ts";

/** `isVaultReachable`: the last query succeeded; otherwise `site` is from an earlier response. */
export function reportSuperseded({ by, at, reason }: GuestLocation, isVaultReachable: boolean): CourierReport {
  return {
    state: isVaultReachable ? "standsStill" : "connecting",
    points: [],
    ageSeconds: null,
    backlogBytes: 0,
    sentBytes: 0,
    clockSkewMs: null,
    trouble: { reason: "Superseded", message: `${by} has started this VM at another site at ${at} (${reason})` },
  };
}

/** `courierReport` is the failback courier's report; undefined while it starts. */
export function reportFailback(site: GuestLocation, courierReport: CourierReport | undefined): CourierReport {
  const message =
    courierReport?.trouble === undefined
      ? "its disks are being restored from the vault, and then it boots here"
      : `its disks must be restored from the vault, but ${courierReport.trouble.message}`;
  return {
    ...reportSuperseded(site, true),
    ...courierReport,
    state: "copying",
    trouble: { reason: "Superseded", message },
  };
}
