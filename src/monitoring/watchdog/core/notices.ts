/** Notification queue: the incidents that still need delivery, and when each entry expires. */
import { type Incident, type WatchStep } from "./watch-state.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** An incident and its delivery state. */
export type Notified = {
  readonly incident: Incident;
  /** Every receiver has accepted the incident's current state, open or resolved. */
  readonly isTaken: boolean;
};

/** A resolution is resent for this long even after delivery, because an Alertmanager may have restarted meanwhile. */
const SAY_OVER_MS = 5 * 60_000;
/** An alert that was never resolved expires after this time. */
const FORGET_MS = 24 * 3_600_000;

const isSame = (one: Incident, other: Incident): boolean =>
  one.subject === other.subject && one.openedAtMs === other.openedAtMs;

export function noteStep(
  notices: readonly Notified[],
  { state, effects }: Pick<WatchStep, "state" | "effects">,
  nowMs: number,
): readonly Notified[] {
  const changed = effects.map(({ incident }) => incident);
  const kept = notices
    .filter(({ incident }) => !changed.some((each) => isSame(each, incident)))
    .filter(({ incident: { endedAtMs = nowMs }, isTaken }) =>
      isTaken ? elapsedSince(endedAtMs, nowMs) < SAY_OVER_MS : nowMs - endedAtMs < FORGET_MS,
    )
    // Updated details are sent with the next delivery, but do not trigger one.
    .map((notified) => ({
      ...notified,
      incident: state.incidents.find((incident) => isSame(incident, notified.incident)) ?? notified.incident,
    }));
  return [...kept, ...changed.map((incident) => ({ incident, isTaken: false }))];
}

/** Marks the entries of `said` as accepted by all receivers. Those that have changed since stay pending. */
export function noteTaken(notices: readonly Notified[], said: readonly Notified[]): readonly Notified[] {
  return notices.map((notified) => {
    const { endedAtMs } = notified.incident;
    const wasSaid = said.some(
      ({ incident }) => isSame(incident, notified.incident) && incident.endedAtMs === endedAtMs,
    );
    return wasSaid ? { ...notified, isTaken: true } : notified;
  });
}
