/** Rate limit for writing a guest's findings to its status, and the events for them. */
import type { MonitoringStatus } from "../../../api/monitoring-status.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import type { PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import type { MonitorEffect } from "../slowdown/guest-monitor.ts";

const STATE_CHANGE_INTERVAL_MS = 10_000;
/**
 * Fluctuating values are written less often than states, or a thousand guests on busy nodes would cause constant writes.
 */
const VALUE_CHANGE_INTERVAL_MS = 60_000;
/** Usage and small changes are written this often, which bounds what a change of leader loses. */
const QUIET_INTERVAL_MS = 600_000;

/** Returns true if `next` should replace `published` in the status. */
export function shouldPublishFindings(published: MonitoringStatus | undefined, next: MonitoringStatus): boolean {
  if (published === undefined) {
    return true;
  }
  // The previous leader's clock may have been ahead.
  const ageMs = Math.abs(Date.parse(next.at) - Date.parse(published.at));
  if (!isSameJson(pickStates(published), pickStates(next))) {
    return ageMs >= STATE_CHANGE_INTERVAL_MS;
  }
  return ageMs >= (hasChangedSignificantly(published, next) ? VALUE_CHANGE_INTERVAL_MS : QUIET_INTERVAL_MS);
}

const pickStates = ({ probes, dependencies, slowdown, target }: MonitoringStatus): unknown => ({
  target,
  probes: probes.map(({ name, state, trouble: problem, latencyMs, healthyMs, warning }) => ({
    name,
    state,
    warning,
    trouble: problem,
    figures: [latencyMs !== undefined, healthyMs !== undefined],
  })),
  dependencies: dependencies?.map(({ kind, name, state, trouble: problem }) => ({
    kind,
    name,
    state,
    trouble: problem,
  })),
  slowdown: slowdown && [
    slowdown.since,
    slowdown.until,
    slowdown.says,
    slowdown.causes,
    slowdown.remedy,
    slowdown.changes,
  ],
});

/** Both statuses must have the same probes and dependencies. */
function hasChangedSignificantly(published: MonitoringStatus, next: MonitoringStatus): boolean {
  const listMs = ({ probes, dependencies = [] }: MonitoringStatus): readonly number[] =>
    [...probes, ...dependencies].map(({ latencyMs = 0 }) => latencyMs);
  const before = listMs(published);
  const isSignificant = (ms: number, previousMs = 0): boolean =>
    Math.abs(ms - previousMs) >= Math.max(5, 0.3 * previousMs);
  const hasPercentChanged = next.probes.some(
    ({ withinPercent = 100 }, index) => Math.abs(withinPercent - (published.probes[index]?.withinPercent ?? 100)) >= 5,
  );
  return hasPercentChanged || listMs(next).some((ms, index) => isSignificant(ms, before[index]));
}

export function encodeMonitorEvent(effect: MonitorEffect): PlannedEvent {
  switch (effect.tag) {
    case "slowdownBegan":
      return { type: "Warning", reason: "ServiceSlow", message: effect.slowdown.says };
    case "slowdownEnded": {
      const { probe, since } = effect.slowdown;
      const message = `the slowdown of probe ${probe} that began at ${since} is over`;
      return { type: "Normal", reason: "SlowdownEnded", message };
    }
    case "probeFailed":
      return { type: "Warning", reason: "ProbeFailed", message: effect.message };
    case "probeWarned":
      return { type: "Warning", reason: "ProbeWarning", message: effect.message };
    case "probeRecovered":
      return { type: "Normal", reason: "ProbeRecovered", message: effect.message };
  }
}
