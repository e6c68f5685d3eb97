/** Notification queue: the incidents that still need delivery, and when each entry expires. */
import type { Incident, WatchStep } from "./watch-state.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** An incident and its delivery state. */
export type QueuedNotification = {
  readonly incident: Incident;
  /** Every receiver has accepted the incident's current state, open or resolved. */
  readonly isTaken: boolean;
};

/** A resolution is resent for this long even after delivery, because an Alertmanager may have restarted meanwhile. */
const RESEND_RESOLVED_MS = 5 * 60_000;
/** An alert that was never resolved expires after this time. */
const EXPIRY_MS = 24 * 3_600_000;

const isSame = (one: Incident, other: Incident): boolean =>
  one.subject === other.subject && one.openedAtMs === other.openedAtMs;

export function enqueueNotifications(
  notifications: readonly QueuedNotification[],
  { state, effects }: Pick<WatchStep, "state" | "effects">,
  nowMs: number,
): readonly QueuedNotification[] {
  const changed = effects.map(({ incident }) => incident);
  const retained = notifications
    .filter(({ incident }) => !changed.some((each) => isSame(each, incident)))
    .filter(({ incident: { endedAtMs = nowMs }, isTaken }) =>
      isTaken ? elapsedSince(endedAtMs, nowMs) < RESEND_RESOLVED_MS : nowMs - endedAtMs < EXPIRY_MS,
    )
    // Updated details are sent with the next delivery, but do not trigger one.
    .map((queued) => ({
      ...queued,
      incident: state.incidents.find((incident) => isSame(incident, queued.incident)) ?? queued.incident,
    }));
  return [...retained, ...changed.map((incident) => ({ incident, isTaken: false }))];
}

/** Marks the entries of `delivered` as accepted by all receivers. Those that have changed since stay pending. */
export function markDelivered(
  notifications: readonly QueuedNotification[],
  delivered: readonly QueuedNotification[],
): readonly QueuedNotification[] {
  return notifications.map((queued) => {
    const { endedAtMs } = queued.incident;
    const wasDelivered = delivered.some(
      ({ incident }) => isSame(incident, queued.incident) && incident.endedAtMs === endedAtMs,
    );
    return wasDelivered ? { ...queued, isTaken: true } : queued;
  });
}
