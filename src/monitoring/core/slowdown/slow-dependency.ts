/** Dependency analysis: the status of a guest's dependencies, and which of them may have slowed it down. */
import type {
  DependencyStatus,
  Layer,
  MonitoringStatus,
  ProbeStatus,
  Slowdown,
} from "../../../api/monitoring-status.ts";
import { type MonitoringRound, ROUND_MS } from "./monitoring-round.ts";
import type { ProbeTrack } from "./probe-track.ts";
import { scoreSlowness } from "./request-window.ts";
import { isSlower, latestMsOf } from "./track-status.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

export type SlowDependency = {
  /** The dependency, then what that one waits for, and so on. */
  readonly chain: readonly string[];
  readonly extraMs: number;
  /** The cause at the end of the chain; undefined if unknown. */
  readonly cause: string | undefined;
  /** The layer of the dependency's own finding; undefined if it has none. */
  readonly layer?: Layer | undefined;
  /** Factor by which its latency has grown, while that is not yet declared a slowdown. */
  readonly undeclaredFactor?: number;
  /** The shares of that finding. */
  readonly shares?: Slowdown["shares"];
  readonly remedy: Slowdown["remedy"];
};

/** Onsets are known to a round, and the rounds of two guests do not end together. */
const SAME_TIME_MS = 2 * ROUND_MS;
/** Older findings belong to a guest that is no longer measured. */
const STALE_MS = 60_000;
const ARROW = " -> ";

/** The subject of a share, such as `ledger -> db: volume db-data on node-a`. The guests that depend on this one read it. */
export const formatDependencyChain = ({ chain, cause }: SlowDependency): string =>
  `${chain.join(ARROW)}${cause === undefined ? "" : `: ${cause}`}`;

/** An own entry only: a ProtectedVM may be called `constructor`. */
export const entryOf = <Value>(record: Readonly<Record<string, Value>> | undefined, name: string): Value | undefined =>
  record !== undefined && Object.hasOwn(record, name) ? record[name] : undefined;

function findingsOf(round: MonitoringRound, name: string): MonitoringStatus | undefined {
  const status = entryOf(round.dependencies, name);
  return status !== undefined && elapsedSince(Date.parse(status.at), round.atMs) <= STALE_MS ? status : undefined;
}

/** `nowMs` is the latency of the last seconds. A slowdown that fades keeps its finding, but no longer delays others. */
function followSlowdown(
  name: string,
  slowdown: Slowdown,
  guestName: string,
  nowMs: number,
): SlowDependency | undefined {
  // A dependency without a healthy window was always as slow.
  const { causes, shares, latencyMs, healthyMs = latencyMs, remedy } = slowdown;
  const subject = shares.find(({ layer }) => layer === causes[0])?.subject;
  // The prober's network path to the dependency differs from the guest's.
  const clientsMs = shares.find(({ layer }) => layer === "ClientLink")?.ms ?? 0;
  const found = {
    chain: [name],
    extraMs: (scoreSlowness(nowMs, healthyMs) >= 1 ? latencyMs : Math.min(latencyMs, nowMs)) - healthyMs - clientsMs,
    cause: subject,
    layer: causes[0],
    shares,
    remedy,
  };
  return causes[0] === "Dependency" && subject !== undefined ? followChain(found, subject, guestName) : found;
}

/** `subject` is the dependency's own chain of dependencies. */
function followChain(found: SlowDependency, subject: string, guestName: string): SlowDependency | undefined {
  const [names = "", ...cause] = subject.split(": ");
  const chain = [...found.chain, ...names.split(ARROW)];
  if (!chain.includes(guestName)) {
    return { ...found, chain, cause: cause.length === 0 ? undefined : cause.join(": ") };
  }
  // Guests that wait for one another must agree on where the cycle ends, or their findings would flap in each round.
  const cycle = chain.slice(0, chain.indexOf(guestName));
  return cycle.every((other) => guestName < other)
    ? undefined
    : { ...found, chain: cycle, cause: undefined, remedy: undefined };
}

/** A new leader's finding has no healthy latency, because the baseline stats are lost. The probe's status still has it. */
function restoreBaseline(slowdown: Slowdown, probe: ProbeStatus | undefined): Slowdown {
  const restored = { ...slowdown, healthyMs: slowdown.healthyMs ?? probe?.healthyMs };
  return isSlower(restored) ? restored : slowdown;
}

function checkProtectedVm(round: MonitoringRound, name: string, sinceMs: number): SlowDependency | undefined {
  const { slowdown, probes = [] } = findingsOf(round, name) ?? {};
  if (slowdown !== undefined && slowdown.until === undefined) {
    const probe = probes.find((each) => each.name === slowdown.probe);
    return Date.parse(slowdown.since) <= sinceMs + SAME_TIME_MS
      ? followSlowdown(name, restoreBaseline(slowdown, probe), round.name, probe?.latencyMs ?? Infinity)
      : undefined;
  }
  // The findings of a dependency are a round older than the guest's own, so its slowdown may not be declared yet.
  const [worst] = probes
    .filter(isSlower)
    .map(({ latencyMs = 0, healthyMs = 0 }) => ({
      extraMs: latencyMs - healthyMs,
      undeclaredFactor: latencyMs / healthyMs,
    }))
    .toSorted((one, other) => other.extraMs - one.extraMs);
  return worst === undefined || round.atMs - sinceMs > 2 * SAME_TIME_MS
    ? undefined
    : { ...worst, chain: [name], cause: undefined, remedy: undefined };
}

function checkService(name: string, track: ProbeTrack | undefined, sinceMs: number): SlowDependency | undefined {
  if (track?.healthy === undefined || (track.slowSinceMs ?? Infinity) > sinceMs + SAME_TIME_MS) {
    return undefined;
  }
  const extraMs = (latestMsOf(track) ?? 0) - track.healthy.latencyMs;
  return { chain: [`Service ${name}`], extraMs, cause: undefined, remedy: undefined };
}

/** Two guests that are slow together may have one cause below both. Only a layer that is measured can be ruled out. */
const mayShareCause = ({ layer }: SlowDependency, unmeasured: readonly Layer[]): boolean =>
  layer === undefined ? unmeasured.length > 0 : unmeasured.includes(layer);

/** A dependency's time is a part of the guest's, so as the cause it has grown by the larger factor. Less may be a spike. */
const mayBeSpike = ({ undeclaredFactor = Infinity }: SlowDependency, factor: number): boolean =>
  undeclaredFactor < Math.min(2, factor);

/** Of the dependencies that slowed no later than the guest, the one that slowed most. The guest takes `factor` times as long. */
export function findSlowDependency(
  round: MonitoringRound,
  services: ReadonlyMap<string, ProbeTrack>,
  { sinceMs, factor }: { readonly sinceMs: number; readonly factor: number },
  unmeasured: readonly Layer[],
): SlowDependency | undefined {
  return (round.spec.dependsOn ?? [])
    .map(({ protectedVm, service = "" }) =>
      protectedVm === undefined
        ? checkService(service, services.get(service), sinceMs)
        : checkProtectedVm(round, protectedVm, sinceMs),
    )
    .filter((found) => found !== undefined)
    .filter((found) => found.extraMs > 0 && found.chain[0] !== round.name && !mayShareCause(found, unmeasured))
    .filter((found) => !mayBeSpike(found, factor))
    .toSorted((one, other) => other.extraMs - one.extraMs)[0];
}

const WORST_FIRST = ["Failing", "Slow", "Unknown", "Met"];

/** A ProtectedVM has the state of its worst probe. */
export function describeProtectedVm(round: MonitoringRound, name: string): DependencyStatus {
  const [worst] = (findingsOf(round, name)?.probes ?? []).toSorted(
    (one, other) =>
      WORST_FIRST.indexOf(one.state) - WORST_FIRST.indexOf(other.state) ||
      (other.latencyMs ?? 0) - (one.latencyMs ?? 0),
  );
  const problem = `ProtectedVM ${name} is missing or is not measured: create it, and give it spec.monitoring.probes`;
  return describeDependency("ProtectedVM", name, worst ?? { state: "Unknown", trouble: problem });
}

export function describeDependency(
  kind: DependencyStatus["kind"],
  name: string,
  { state, latencyMs, trouble: problem }: Omit<DependencyStatus, "kind" | "name">,
): DependencyStatus {
  return {
    kind,
    name,
    state,
    ...omitUndefined({ latencyMs, trouble: problem }),
  };
}
