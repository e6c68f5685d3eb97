/**
 * What a side reports of a guest that runs at another site, where no courier says so: a side whose boot was refused sends no points,
 * and a courier that brings the disks back knows only of them.
 */
import { type CourierReport, type Whereabouts } from "../../replication/core/journal/recovery-order.ts";

/** `isHeard`: the vault has answered the last question; otherwise `site` is what it said before. */
export function reportSuperseded({ by, at, reason }: Whereabouts, isHeard: boolean): CourierReport {
  return {
    state: isHeard ? "standsStill" : "connecting",
    points: [],
    ageSeconds: null,
    backlogBytes: 0,
    sentBytes: 0,
    clockSkewMs: null,
    trouble: { reason: "Superseded", message: `${by} has started this guest at another site at ${at} (${reason})` },
  };
}

/** `own` is the report of the courier that brings the disks back; undefined while it starts. */
export function reportReturn(site: Whereabouts, own: CourierReport | undefined): CourierReport {
  const message =
    own?.trouble === undefined
      ? "its disks are brought back from the vault, and then it boots here"
      : `its disks are to come back from the vault, but ${own.trouble.message}`;
  return { ...reportSuperseded(site, true), ...own, state: "copying", trouble: { reason: "Superseded", message } };
}
