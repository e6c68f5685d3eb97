/** Which incidents people are still to be told of, and when each has been told for long enough. */
import { type Incident, type WatchStep } from "./watch-state.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** An incident as people are told of it. */
export type Notified = {
  readonly incident: Incident;
  /** Everybody who is told has taken that it is open, or that it is over. */
  readonly isTaken: boolean;
};

/**
 * The end of an incident is repeated for this long, even once it was taken, because an Alertmanager may have been
 * restarted meanwhile.
 */
const SAY_OVER_MS = 5 * 60_000;
/** An alert that was never ended ends by itself after this time. */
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
    // What is known of it goes on changing; that is told with the next message, and is no reason for one.
    .map((notified) => ({
      ...notified,
      incident: state.incidents.find((incident) => isSame(incident, notified.incident)) ?? notified.incident,
    }));
  return [...kept, ...changed.map((incident) => ({ incident, isTaken: false }))];
}

/** `said` were taken by everybody; what has changed since is still to be told. */
export function noteTaken(notices: readonly Notified[], said: readonly Notified[]): readonly Notified[] {
  return notices.map((notified) => {
    const { endedAtMs } = notified.incident;
    const wasSaid = said.some(
      ({ incident }) => isSame(incident, notified.incident) && incident.endedAtMs === endedAtMs,
    );
    return wasSaid ? { ...notified, isTaken: true } : notified;
  });
}
