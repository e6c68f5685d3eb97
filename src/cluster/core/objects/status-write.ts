/**
 * Rate limiting of status writes. State changes are written immediately, changes to condition messages at most once a
 * second (they change often while a side is created), and changes to metrics at most every ten seconds. The API server
 * retains every object version for a while, which matters with two thousand guests.
 */
import { type ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

const FIGURES_INTERVAL_MS = 10_000;
const WORDS_INTERVAL_MS = 1_000;

type Worded = { readonly conditions?: readonly { readonly message: string }[] | undefined };

export type WrittenStatus<Status> = { readonly status: Status | undefined; readonly atMs: number | undefined };

export type StatusWrite =
  { readonly tag: "write" } | { readonly tag: "keep" } | { readonly tag: "later"; readonly afterMs: number };

export type StatusWriteContext<Status> = {
  /** The part of a status whose changes are written at once. */
  readonly withoutFigures: (status: Status) => unknown;
  readonly nowMs: number;
};

export function decideStatusWrite<Status extends Worded>(
  { status, atMs }: WrittenStatus<Status>,
  next: Status,
  { withoutFigures, nowMs }: StatusWriteContext<Status>,
): StatusWrite {
  if (status === undefined || !isSameJson(withoutFigures(withoutWords(status)), withoutFigures(withoutWords(next)))) {
    return { tag: "write" };
  }
  if (isSameJson(status, next)) {
    return { tag: "keep" };
  }
  const isFigure = isSameJson(withoutFigures(status), withoutFigures(next));
  const intervalMs = isFigure ? FIGURES_INTERVAL_MS : WORDS_INTERVAL_MS;
  const ageMs = atMs === undefined ? intervalMs : elapsedSince(atMs, nowMs);
  return ageMs >= intervalMs ? { tag: "write" } : { tag: "later", afterMs: intervalMs - ageMs };
}

const withoutWords = <Status extends Worded>(status: Status): Status => ({
  ...status,
  conditions: status.conditions?.map((condition) => ({ ...condition, message: "" })),
});

export function withoutFigures(status: ProtectedVmStatus): unknown {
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
    hasFigures: checkpoint !== undefined,
    disks: disks?.map(({ name }) => name),
    faults: faults?.map((record) => ({ ...record, count: 0, lastAt: "" })),
    // This condition's message contains a latency, so it counts as a metric.
    conditions: conditions?.map(({ message, ...rest }) =>
      rest.type === "LatencyWithinBound" ? rest : { ...rest, message },
    ),
  };
}
