/**
 * Rate limit for the writes of this node's entry in a GuestPair's status.
 *
 * Actionable changes are written at once: role, state, term, awaited shape, error, takeover, condition reasons, link
 * liveness and throttling. Everything else is stats, which change constantly even for an idle guest. The primary writes
 * them periodically and the other side rarely; mere jitter waits even longer, since the metrics have current values. A
 * stable pair thus costs the API server and the operator about one write a minute, and one with changing stats a write
 * in ten seconds.
 *
 * Transient states are written only if they persist: a takeover lasts a fraction of a second, during which the guest
 * needs the CPUs, and no reader could act on its steps.
 */
import type { SideStatus } from "./side-status.ts";

/** States that a side passes through during a role change. */
const TRANSIENT_STATES: readonly string[] = ["asking", "activating", "leaving"];
const TRANSIENT_MS = 1_000;
type WriteIntervals = { readonly changedMs: number; readonly jitterMs: number };
const PRIMARY_INTERVALS: WriteIntervals = { changedMs: 12_000, jitterMs: 60_000 };
/** Short, because a user watches a migration's progress. */
const MIGRATION_INTERVAL_MS = 2_000;
const STANDBY_INTERVALS: WriteIntervals = { changedMs: 60_000, jitterMs: 300_000 };
/** A value counts as changed if it differs by at least one unit and, unless it is a percentage, has doubled or halved. */
const CHANGE_FACTOR = 2;
const CHANGE_MIN = 1;
/** New recovery points cause at most one write in this time, however many there are. */
const NEW_POINT_MS = 60_000;

export type WriteDecision = "atOnce" | "withStats" | "no";

export const isInTransientState = ({ state }: Pick<SideStatus, "state">): boolean => TRANSIENT_STATES.includes(state);

export const isIdleStandby = (report: Pick<SideStatus, "role" | "state"> | undefined): boolean =>
  report?.role === "standby" && !isInTransientState(report);

/**
 * Decides whether to write a new status. `sinceMs` is how long ago the last one was written, `transientMs` how long the side has
 * been in a transient state.
 */
export function decideWrite(
  now: SideStatus,
  written: SideStatus | undefined,
  { sinceMs, transientMs = 0 }: { readonly sinceMs: number; readonly transientMs?: number | undefined },
): WriteDecision {
  if (isInTransientState(now) && transientMs < TRANSIENT_MS) {
    return "no";
  }
  return written === undefined || encodeActionable(now) !== encodeActionable(written)
    ? "atOnce"
    : (decideProgress(now, written, sinceMs) ?? decideStats(now, written, sinceMs));
}

const decideProgress = (now: SideStatus, written: SideStatus, sinceMs: number): WriteDecision | undefined =>
  sinceMs >= MIGRATION_INTERVAL_MS && now.liveProtection?.leftBytes !== written.liveProtection?.leftBytes
    ? "withStats"
    : undefined;

function decideStats(now: SideStatus, written: SideStatus, sinceMs: number): WriteDecision {
  const intervals = now.role === "primary" ? PRIMARY_INTERVALS : STANDBY_INTERVALS;
  if (now.role === "primary" && sinceMs >= intervals.jitterMs) {
    return "withStats"; // The write itself shows that the primary is still there.
  }
  if (sinceMs >= NEW_POINT_MS && findNewestPoint(now) !== findNewestPoint(written)) {
    return "withStats";
  }
  if (sinceMs < intervals.changedMs || encodeStats(now) === encodeStats(written)) {
    return "no";
  }
  return sinceMs >= intervals.jitterMs || haveChanged(listStats(now), listStats(written)) ? "withStats" : "no";
}

const findNewestPoint = ({ courier }: SideStatus): number | undefined => courier?.points[0]?.number;

function encodeActionable(side: SideStatus): string {
  const { role, state, term, primaryNode, wantedShape, trouble, lastTakeover, takeoversCount, tracker } = side;
  const conditions = side.conditions.map(({ type, status, reason }) => [type, status, reason]);
  const links = side.links.map(({ name, alive, carriesData }) => [name, alive, carriesData]);
  const quorums = side.quorums?.map(({ seat, reachable, inForce }) => [seat, reachable, inForce]);
  const disks = side.disks.map(({ id, bytes, growth }) => [id, bytes, growth]);
  const faults = side.faults?.map(({ node, component, code, state, incidents }) => {
    return [node, component, code, state, incidents];
  });
  return JSON.stringify([
    [side.observedGeneration, side.protocol, role, state, term, primaryNode, wantedShape, trouble, tracker],
    [lastTakeover?.at, takeoversCount, conditions, links, disks, faults, quorums, side.override?.at, side.isRetired],
    side.traffic?.heldToMiBPerSecond !== undefined,
    side.conflict !== undefined,
    contentKey(side),
    verificationKey(side),
    plannedWorkKey(side),
    [side.guestState, side.power?.state, side.power?.cycle, side.livenessFailure, side.resetsCount],
    side.tracking,
    side.clientNetwork,
    side.cd,
    side.hardwareFaults?.map(({ part, code }) => [part, code]),
    courierKey(side),
    { ...side.snapshots, listedAt: undefined },
    migrationKey(side),
    machineKey(side),
  ]);
}

/** The time of a current replica advances constantly. */
const contentKey = ({ content }: SideStatus): unknown => content && { ...content, time: undefined };

const plannedWorkKey = ({ checksTrials, checksVolumes, trial, switchoverFailure }: SideStatus): unknown => [
  checksTrials,
  checksVolumes,
  trial && [trial.pod, trial.outcome, trial.message],
  switchoverFailure?.at,
];

const machineKey = ({ machine }: SideStatus): unknown => [
  machine?.digest,
  machine?.problem,
  machine?.description === undefined,
];

const migrationKey = ({ liveProtection: progress }: SideStatus): unknown =>
  progress && [progress.attempt, progress.phase, progress.message, progress.machine];

/** New points are routine. Only their lateness and its cause are actionable. */
const courierKey = ({ courier, role }: SideStatus): unknown =>
  courier && [
    courier.fresh,
    courier.trouble?.reason,
    courier.state === "standsStill",
    courier.points.length === 0,
    role === "ended" && [courier.state, courier.points[0]?.number], // The courier ends soon after the final point.
    courier.notFrozen?.message,
  ];

const verificationKey = ({ verification }: SideStatus): unknown =>
  verification && [
    verification.percent === undefined,
    verification.isRequired,
    verification.last?.at,
    verification.refusal?.at,
  ];

function encodeStats(side: SideStatus): string {
  return JSON.stringify({ ...side, reportedAt: "", content: undefined });
}

type Stats = { readonly percents: readonly number[]; readonly measures: readonly number[] };

/** Stats that are stable for an idle guest. Maxima are not, and neither is the p99 of a few checkpoints. */
function listStats({ disks, links, syncPercent, verification, ...measured }: SideStatus): Stats {
  return {
    percents: [syncPercent, verification?.percent ?? 0, ...disks.map((disk) => disk.syncPercent)],
    measures: [
      ...disks.map(({ dirtyBytes }) => dirtyBytes),
      ...links.map(({ rttMs, roundTrip }) => roundTrip?.p50Ms ?? rttMs ?? 0),
      ...listMeasures(measured),
    ],
  };
}

type Measured = Pick<SideStatus, "checkpoint" | "addedLatency" | "traffic">;

const listMeasures = ({ checkpoint, addedLatency, traffic }: Measured): readonly number[] =>
  [
    checkpoint?.perSecond,
    checkpoint?.dirtyPagesP50,
    checkpoint?.pause.p50Ms,
    addedLatency?.p50Ms,
    traffic?.mibPerSecond,
  ].map((measure) => measure ?? 0);

function haveChanged(now: Stats, before: Stats): boolean {
  const differsBy = (factor: number) => (pair: readonly [number, number]) =>
    Math.max(...pair) - Math.min(...pair) >= CHANGE_MIN && Math.max(...pair) >= factor * Math.min(...pair);
  const zip = (values: readonly number[], others: readonly number[]): readonly (readonly [number, number])[] =>
    values.map((value, index) => [value, others[index] ?? 0] as const);
  return (
    zip(now.percents, before.percents).some(differsBy(1)) ||
    zip(now.measures, before.measures).some(differsBy(CHANGE_FACTOR))
  );
}
