/**
 * Status reports for a superseded guest where no courier provides one: a side whose boot was refused sends no points,
 * and a failback courier reports only on the disks.
 */
import { type CourierReport, type Whereabouts } from "../../replication/core/journal/recovery-order.ts";

/** `isHeard`: the last query succeeded; otherwise `site` is from an earlier response. */
export function reportSuperseded({ by, at, reason }: Whereabouts, isHeard: boolean): CourierReport {
  return {
    state: isHeard ? "standsStill" : "connecting",
    points: [],
    ageSeconds: null,
    backlogBytes: 0,
    sentBytes: 0,
    clockSkewMs: null,
    trouble: { reason: "Superseded", message: `${by} has started this VM at another site at ${at} (${reason})` },
  };
}

/** `own` is the failback courier's report; undefined while it starts. */
export function reportReturn(site: Whereabouts, own: CourierReport | undefined): CourierReport {
  const message =
    own?.trouble === undefined
      ? "its disks are being restored from the vault, and then it boots here"
      : `its disks must be restored from the vault, but ${own.trouble.message}`;
  return { ...reportSuperseded(site, true), ...own, state: "copying", trouble: { reason: "Superseded", message } };
}
