/** Log of recent changes around a guest. A slowdown lists them as facts, never as its cause. */
import type { MeasuredSide, MonitoringRound } from "./monitoring-round.ts";

export type RecordedChange = { readonly atMs: number; readonly message: string };
type Sides = Pick<MonitoringRound, "primary" | "standby" | "isInSync">;

const RETAINED_MAX = 16;
const NEAR_MS = 60_000;
const LISTED_MAX = 4;

/** Formats a time like `10:42 UTC`. */
export const formatUtcMinute = (timeMs: number): string => `${new Date(timeMs).toISOString().slice(11, 16)} UTC`;

function compareNodes(before: MeasuredSide | undefined, now: MeasuredSide | undefined): readonly string[] {
  if (before === undefined || before.node.node !== now?.node.node) {
    return [];
  }
  const { node, runningCount, resyncs } = now.node;
  const hasResyncBegun = resyncs !== undefined && resyncs.count > (before.node.resyncs?.count ?? Infinity);
  return [
    ...(runningCount > before.node.runningCount ? [`another VM started on ${node}`] : []),
    ...(hasResyncBegun ? [`a resync began on ${node}`] : []),
  ];
}

function compareLimits(before: MeasuredSide | undefined, now: MeasuredSide | undefined): readonly string[] {
  const [old, fresh] = [before?.side.limit, now?.side.limit];
  return old === undefined || fresh === undefined || old.cores === fresh.cores
    ? []
    : [`the VM's CPU limit changed to ${fresh.cores ?? "none"}`];
}

/** `reported` lists the changes that the stats do not show. */
export function recordChanges(
  recorded: readonly RecordedChange[],
  before: Sides | undefined,
  now: MonitoringRound,
  reported: readonly string[],
): readonly RecordedChange[] {
  const seen =
    before === undefined
      ? []
      : [
          ...compareNodes(before.primary, now.primary),
          ...compareNodes(before.standby, now.standby),
          ...compareLimits(before.primary, now.primary),
          ...(before.isInSync === now.isInSync
            ? []
            : [`the standby ${now.isInSync ? "came into" : "fell out of"} sync`]),
        ];
  const fresh = [...reported, ...seen].map((message) => ({ atMs: now.atMs, message }));
  return fresh.length === 0 ? recorded : [...recorded, ...fresh].slice(-RETAINED_MAX);
}

/** Adds to `listed` what changed within a minute of the onset, such as `At 10:41 UTC a resync began on node-a`. */
export function listChangesNearOnset(
  listed: readonly string[],
  recorded: readonly RecordedChange[],
  sinceMs: number,
): string[] {
  const near = recorded
    .filter(({ atMs }) => Math.abs(atMs - sinceMs) <= NEAR_MS)
    .toSorted((one, other) => Math.abs(one.atMs - sinceMs) - Math.abs(other.atMs - sinceMs))
    .map(({ atMs, message }) => `At ${formatUtcMinute(atMs)} ${message}`.slice(0, 256));
  return [...new Set([...listed, ...near])].slice(0, LISTED_MAX);
}
