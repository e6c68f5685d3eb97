/** Diagnosis of a slowdown in one round: the most affected probe, its shares, the message and the remedy. */
import type { ProbeSpec } from "../../../api/monitoring.ts";
import type { DependencyStatus, Layer, Slowdown } from "../../../api/monitoring-status.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { type Attribution, attributeSlowdown, listUnmeasured } from "./attribution.ts";
import type { HealthyWindow } from "./healthy-window.ts";
import { idealCostsOf, measureCosts } from "./layer-costs.ts";
import type { MonitoringRound } from "./monitoring-round.ts";
import { dropPastBurst } from "./node-bursts.ts";
import type { ProbeTrack } from "./probe-track.ts";
import { listChangesNearOnset, type RecordedChange } from "./recent-changes.ts";
import {
  scoreSlowness,
  joinRounds,
  poolRequests,
  type ProbeRound,
  type RequestWindow,
  trimmedMeanOf,
} from "./request-window.ts";
import { findSlowDependency, type SlowDependency, formatDependencyChain } from "./slow-dependency.ts";
import { chooseRemedy } from "./slowdown-remedy.ts";
import { formatShareSubject, formatSlowdownMessage } from "./slowdown-messages.ts";
import { isElevated, isSlowRound } from "./slowness.ts";
import { type Comparison, fitParts, growthOf, type TimePart, totalMsOf } from "./time-parts.ts";
import { attributableMsOf, toTenths } from "./track-status.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

export type SlowProbe = { readonly probe: ProbeSpec; readonly track: ProbeTrack };

export type SlowdownContext = {
  readonly round: MonitoringRound;
  readonly services: ReadonlyMap<string, ProbeTrack>;
  readonly dependencies: readonly DependencyStatus[];
  readonly changes: readonly RecordedChange[];
  /** The finding of the round before, while the same slowdown lasts. */
  readonly ongoing: Slowdown | undefined;
};

type Evidence = SlowProbe & {
  readonly window: RequestWindow;
  /** Undefined if the probe is not slower than usual, but misses its objective. */
  readonly healthy: HealthyWindow | undefined;
  /** The mean meets the objective, but too many requests do not. */
  readonly isOccasional: boolean;
  readonly sinceMs: number;
};

/** The first round's stats partly predate the slowdown, so it is omitted once there are two others. */
function joinSlowRounds(rounds: readonly ProbeRound[], sinceMs: number): RequestWindow {
  return joinRounds(rounds.length > 2 && (rounds[0]?.fromMs ?? 0) <= sinceMs ? rounds.slice(1) : rounds);
}

/** Selecting only slow rounds adds a bias that no layer explains, so milder ones count too. */
function includeElevatedRounds(
  slow: readonly ProbeRound[],
  all: readonly ProbeRound[],
  healthy: HealthyWindow,
): readonly ProbeRound[] {
  const elevated = all.filter(({ latencyMs }) => isElevated(latencyMs, healthy));
  const isSlow = (rounds: readonly ProbeRound[]): boolean =>
    scoreSlowness(trimmedMeanOf(poolRequests(rounds)), healthy.latencyMs) >= 1;
  return elevated.length > slow.length && isSlow(elevated) && isSlow(elevated.slice(1)) ? elevated : slow;
}

/** A missed objective began with the first late request that still counts. */
const onsetOf = ({ slowSinceMs, late }: ProbeTrack): number =>
  slowSinceMs ?? late.rounds.find(({ badCount }) => badCount > 0)?.atMs ?? Infinity;

/** Undefined while the newest round is not slow: a slowdown that fades keeps the finding that it had. */
function gatherEvidence(slow: SlowProbe, isNew: boolean): Evidence | undefined {
  const { recent, healthy, slowSinceMs } = slow.track;
  const usual = slowSinceMs === undefined ? undefined : healthy;
  const sinceMs = onsetOf(slow.track);
  const limitMs = slow.probe.objective?.latencyMs ?? Infinity;
  const isSlow = (round: ProbeRound): boolean =>
    usual === undefined ? round.requestsMs.some((ms) => ms > limitMs) : isSlowRound(round, usual);
  const all = recent.filter((round) => round.fromMs >= sinceMs);
  const since = usual === undefined ? all : dropPastBurst(all, usual);
  const rounds = since.filter(isSlow);
  // One round after a gap or a move is too little to replace a finding.
  if (rounds.length === 0 || (!isNew && (rounds.length < 2 || rounds.at(-1) !== recent.at(-1)))) {
    return undefined;
  }
  const window = joinSlowRounds(usual === undefined ? rounds : includeElevatedRounds(rounds, since, usual), sinceMs);
  return { ...slow, window, ...chooseBaseline(window, healthy, limitMs), sinceMs };
}

/** The objective may be missed before the slowdown stands out from the noise. The healthy window is still its baseline. */
function chooseBaseline(
  { latencyMs }: RequestWindow,
  usual: HealthyWindow | undefined,
  limitMs: number,
): Pick<Evidence, "healthy" | "isOccasional"> {
  const isSlower = usual !== undefined && scoreSlowness(latencyMs, usual.latencyMs) >= 0.75;
  return {
    healthy: isSlower ? usual : undefined,
    isOccasional: !isSlower && latencyMs <= limitMs && limitMs < Infinity,
  };
}

const extraMsOf = ({ window, healthy }: Evidence): number => window.latencyMs - (healthy?.latencyMs ?? 0);

function compare({ window, healthy }: Evidence, round: MonitoringRound): Comparison {
  const now = measureCosts(window);
  const usual = healthy === undefined ? now : measureCosts(healthy);
  return {
    now,
    usual,
    before: healthy === undefined ? idealCostsOf(now) : usual,
    isOutputBuffered: round.mode === "FaultTolerant",
    hasStandby: round.isInSync || round.standby !== undefined,
    hasDurableCommits: round.hasDurableCommits === true,
  };
}

function listShares(
  { shares }: Attribution,
  round: MonitoringRound,
  dependency: SlowDependency | undefined,
): Slowdown["shares"] {
  return shares.map((share) => {
    const isDependency = share.layer === "Dependency" && dependency !== undefined;
    const subject = isDependency ? formatDependencyChain(dependency) : formatShareSubject(share, round);
    return { layer: share.layer, ms: share.ms, subject: subject.slice(0, 512) };
  });
}

const SHARED_LAYERS: readonly Layer[] = ["NodeProcessor", "ReplicationLink", "Resync"];

/**
 * Charges a dependency's delay, except the part caused by the guest's own node or link, which is a common cause. The
 * link's part is added to the link's share. The node's share already includes its part, because it scales all time
 * inside the guest.
 */
function chargeDependency(dependency: SlowDependency | undefined, round: MonitoringRound): readonly TimePart[] {
  const { extraMs = 0, shares = [] } = dependency ?? {};
  const shared = shares.filter(
    (share) => SHARED_LAYERS.includes(share.layer) && formatShareSubject(share, round) === share.subject,
  );
  const links = fitParts(shared, extraMs).filter(({ layer }) => layer !== "NodeProcessor");
  return [...links, { layer: "Dependency", ms: growthOf(extraMs, totalMsOf(shared)) }];
}

function explain(
  evidence: Evidence,
  { round, services, dependencies, changes: recorded, ongoing }: SlowdownContext,
): Slowdown {
  const { probe, isOccasional } = evidence;
  const sinceMs = ongoing === undefined ? evidence.sinceMs : Date.parse(ongoing.since);
  const comparison = compare(evidence, round);
  const unmeasured = listUnmeasured(comparison);
  const factor = comparison.now.latencyMs / comparison.before.latencyMs;
  const dependency = findSlowDependency(round, services, { sinceMs, factor }, unmeasured);
  const missing = dependencies.some(({ state }) => state === "Unknown")
    ? ["Dependency" as const, ...unmeasured]
    : [...unmeasured];
  const attribution = attributeSlowdown(comparison, chargeDependency(dependency, round), missing);
  const causes = isOccasional ? [] : [...attribution.causes];
  const cause = attribution.shares.find(({ layer }) => layer === causes[0]);
  const remedy = chooseRemedy(cause, { round, now: comparison.now, dependency });
  const finding = {
    probe: probe.name,
    since: encodeTime(sinceMs),
    ...roundTimes(evidence, listShares(attribution, round, dependency), attribution.unexplainedMs),
    causes,
    ...omitEmptyLists(missing, listChangesNearOnset(ongoing?.changes ?? [], recorded, sinceMs)),
    ...omitUndefined({ remedy }),
  };
  const objective = probe.objective && { latencyMs: probe.objective.latencyMs, isOccasional };
  return { ...finding, says: formatSlowdownMessage(round.name, finding, objective) };
}

/** Values that are rounded one by one could make a part larger than the whole, as in "978 of the extra 977 ms". */
function roundTimes(
  { window, healthy }: Evidence,
  shares: Slowdown["shares"],
  unexplainedMs: number,
): Pick<Slowdown, "latencyMs" | "healthyMs" | "shares" | "unexplainedMs"> {
  const times = {
    latencyMs: toTenths(window.latencyMs),
    ...(healthy === undefined ? {} : { healthyMs: toTenths(healthy.latencyMs) }),
  };
  const fit = (ms: number): number => Math.min(toTenths(ms), attributableMsOf(times));
  return {
    ...times,
    shares: shares.map((share) => ({ ...share, ms: fit(share.ms) })).filter(({ ms }) => ms > 0),
    unexplainedMs: fit(unexplainedMs),
  };
}

function omitEmptyLists(unmeasured: Layer[], changes: string[]): Pick<Slowdown, "unmeasured" | "changes"> {
  return {
    ...(unmeasured.length === 0 ? {} : { unmeasured }),
    ...(changes.length === 0 ? {} : { changes }),
  };
}

/**
 * A new leader has the healthy latency but not the baseline stats. Its predecessor's finding stays valid while the
 * latency is unchanged. A finding without a baseline is recomputed in each round, because that of a dependency may have
 * changed.
 */
function isStillValid(ongoing: Slowdown | undefined, { latencyMs }: RequestWindow): boolean {
  const [low = 0, high = 0] = [latencyMs, ongoing?.latencyMs ?? 0].toSorted((one, other) => one - other);
  return ongoing?.healthyMs !== undefined && scoreSlowness(high, low) < 1;
}

/** The finding for the probes that are slow; the ongoing one if this round adds nothing to it. */
export function findSlowdown(slow: readonly SlowProbe[], context: SlowdownContext): Slowdown | undefined {
  const { ongoing } = context;
  const [worst] = slow
    .map((one) => gatherEvidence(one, ongoing === undefined))
    .filter((evidence) => evidence !== undefined)
    .toSorted(
      (one, other) => Number(one.isOccasional) - Number(other.isOccasional) || extraMsOf(other) - extraMsOf(one),
    );
  if (worst === undefined) {
    return ongoing;
  }
  if (worst.healthy?.probesPerMs !== 0) {
    return explain(worst, context);
  }
  return isStillValid(ongoing, worst.window) ? ongoing : explain({ ...worst, healthy: undefined }, context);
}
