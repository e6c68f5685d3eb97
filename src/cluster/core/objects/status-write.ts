/**
 * Rate limiting of status writes. State changes are written immediately, changes to condition messages at most once a
 * second (they change often while a side is created), and changes to metrics at most every ten seconds. The API server
 * retains every object version for a while, which matters with two thousand guests.
 */
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

const METRICS_INTERVAL_MS = 10_000;
const MESSAGES_INTERVAL_MS = 1_000;

type WithMessages = { readonly conditions?: readonly { readonly message: string }[] | undefined };

export type WrittenStatus<Status> = { readonly status: Status | undefined; readonly atMs: number | undefined };

export type StatusWrite =
  { readonly tag: "write" } | { readonly tag: "keep" } | { readonly tag: "later"; readonly afterMs: number };

export type StatusWriteContext<Status> = {
  /** The part of a status whose changes are written at once. */
  readonly withoutMetrics: (status: Status) => unknown;
  readonly nowMs: number;
};

export function decideStatusWrite<Status extends WithMessages>(
  { status, atMs }: WrittenStatus<Status>,
  next: Status,
  { withoutMetrics, nowMs }: StatusWriteContext<Status>,
): StatusWrite {
  if (
    status === undefined ||
    !isSameJson(withoutMetrics(withoutMessages(status)), withoutMetrics(withoutMessages(next)))
  ) {
    return { tag: "write" };
  }
  if (isSameJson(status, next)) {
    return { tag: "keep" };
  }
  const isMetricsOnly = isSameJson(withoutMetrics(status), withoutMetrics(next));
  const intervalMs = isMetricsOnly ? METRICS_INTERVAL_MS : MESSAGES_INTERVAL_MS;
  const ageMs = atMs === undefined ? intervalMs : elapsedSince(atMs, nowMs);
  return ageMs >= intervalMs ? { tag: "write" } : { tag: "later", afterMs: intervalMs - ageMs };
}

const withoutMessages = <Status extends WithMessages>(status: Status): Status => ({
  ...status,
  conditions: status.conditions?.map((condition) => ({ ...condition, message: "" })),
});

export function withoutMetrics(status: ProtectedVmStatus): unknown {
  const { checkpoint, standby, links, disks, conditions, faults, disasterRecovery, recovery, ...others } = status;
  const { policy, objectiveSeconds, countedSince, lapses } = disasterRecovery ?? {};
  return {
    ...others,
    standby: standby && { node: standby.node, vmi: standby.vmi },
    links: links?.map(({ name }) => name),
    disasterRecovery: [policy, objectiveSeconds, countedSince, lapses],
    recovery: recovery && {
      ...recovery,
      disks: recovery.disks.map(({ name, claim }) => ({ name, claim })),
      return: recovery.return && { ...recovery.return, crossedBytes: 0 },
    },
    hasMetrics: checkpoint !== undefined,
    disks: disks?.map(({ name }) => name),
    faults: faults?.map((record) => ({ ...record, count: 0, lastAt: "" })),
    // This condition's message contains a latency, so it counts as a metric.
    conditions: conditions?.map(({ message, ...rest }) =>
      rest.type === "LatencyWithinBound" ? rest : { ...rest, message },
    ),
  };
}
