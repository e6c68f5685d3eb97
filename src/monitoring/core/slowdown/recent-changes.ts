/** Log of recent changes around a guest. A slowdown lists them as facts, never as its cause. */
import { type MeasuredSide, type MonitoringRound } from "./monitoring-round.ts";

export type NotedChange = { readonly atMs: number; readonly says: string };
type Sides = Pick<MonitoringRound, "primary" | "standby" | "isInSync">;

const KEPT_MAX = 16;
const NEAR_MS = 60_000;
const NAMED_MAX = 4;

/** Formats a time like `10:42 UTC`. */
export const writeUtcMinute = (timeMs: number): string => `${new Date(timeMs).toISOString().slice(11, 16)} UTC`;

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

/** `told` lists the changes that the stats do not show. */
export function noteChanges(
  noted: readonly NotedChange[],
  before: Sides | undefined,
  now: MonitoringRound,
  told: readonly string[],
): readonly NotedChange[] {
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
  const fresh = [...told, ...seen].map((says) => ({ atMs: now.atMs, says }));
  return fresh.length === 0 ? noted : [...noted, ...fresh].slice(-KEPT_MAX);
}

/** Adds to `named` what changed within a minute of the onset, such as `At 10:41 UTC a resync began on node-a`. */
export function nameChanges(named: readonly string[], noted: readonly NotedChange[], sinceMs: number): string[] {
  const near = noted
    .filter(({ atMs }) => Math.abs(atMs - sinceMs) <= NEAR_MS)
    .toSorted((one, other) => Math.abs(one.atMs - sinceMs) - Math.abs(other.atMs - sinceMs))
    .map(({ atMs, says }) => `At ${writeUtcMinute(atMs)} ${says}`.slice(0, 256));
  return [...new Set([...named, ...near])].slice(0, NAMED_MAX);
}
