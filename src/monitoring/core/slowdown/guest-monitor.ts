/** Monitor state of one guest, and its transition in each round. The state's size is bounded. */
import type { ProbeSpec } from "../../../api/monitoring.ts";
import type { DependencyStatus, MonitoringStatus, Slowdown } from "../../../api/monitoring-status.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import type { MonitoringRound } from "./monitoring-round.ts";
import { isTrackSlow, type ProbeTrack, REBASELINE_AFTER_MS } from "./probe-track.ts";
import { evaluateProbe } from "./probe-evaluation.ts";
import { type ProbeWarnings, resumeProbeWarnings, stepProbeWarnings } from "./probe-warnings.ts";
import { scoreSlowness } from "./request-window.ts";
import { readRound, type RoundReading } from "./round-reading.ts";
import { describeDependency, describeProtectedVm, entryOf } from "./slow-dependency.ts";
import { findSlowdown, type SlowdownContext } from "./slowdown-finding.ts";
import { resumeTrack } from "./track-status.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

type KnownProbe = {
  /** The probe's serialized request; undefined after a leader change. */
  readonly request: string | undefined;
  readonly track: ProbeTrack;
  readonly warnings: ProbeWarnings;
};

export type GuestMonitor = {
  readonly reading: RoundReading | undefined;
  readonly probes: ReadonlyMap<string, KnownProbe>;
  readonly services: ReadonlyMap<string, ProbeTrack>;
  /** The ongoing slowdown, or else the last one. */
  readonly slowdown: Slowdown | undefined;
};

export type MonitorEffect =
  | { readonly tag: "slowdownBegan" | "slowdownEnded"; readonly slowdown: Slowdown }
  | {
      readonly tag: "probeFailed" | "probeRecovered" | "probeWarned";
      readonly probe: string;
      readonly message: string;
    };

const ongoingOf = (slowdown: Slowdown | undefined): Slowdown | undefined =>
  slowdown?.until === undefined ? slowdown : undefined;

/** Restores a monitor from the last written status. Nothing in that status causes an effect again. */
export function resumeMonitor(status: MonitoringStatus | undefined): GuestMonitor {
  const probes = (status?.probes ?? []).map((probe): [string, KnownProbe] => [
    probe.name,
    {
      request: undefined,
      warnings: resumeProbeWarnings(probe),
      track: resumeTrack(probe, ongoingOf(status?.slowdown), Date.parse(status?.at ?? "")),
    },
  ]);
  return { reading: undefined, probes: new Map(probes), services: new Map(), slowdown: status?.slowdown };
}

type EvaluatedProbe = ReturnType<typeof evaluateProbe> & KnownProbe & { readonly probe: ProbeSpec };

function stepProbes(
  monitor: GuestMonitor,
  round: MonitoringRound,
  reading: RoundReading,
  hasNoOtherCause: boolean,
): readonly EvaluatedProbe[] {
  const probed = "problem" in round.probed ? undefined : round.probed;
  return (round.spec.probes ?? []).map((probe) => {
    // A different request has a different latency, so editing a probe resets it. Editing only the objective does not.
    const request = JSON.stringify({ ...probe, objective: undefined });
    const known = monitor.probes.get(probe.name);
    const before = (known?.request ?? request) === request ? known : undefined;
    const samples = entryOf(probed?.probes, probe.name) ?? [];
    const { track, status } = evaluateProbe(probe, before?.track, reading, { samples, hasNoOtherCause });
    const warnings = stepProbeWarnings(before?.warnings, probe, samples, round.atMs);
    return { probe, request, track, warnings, status: { ...status, ...warnings.status } };
  });
}

type Examined = { readonly evaluated: readonly EvaluatedProbe[]; readonly finding: Slowdown | undefined };

/**
 * Slowness with no cause, or only noisy neighbours, may have to last longer to be reported, so the probes are evaluated again.
 */
function examineProbes(monitor: GuestMonitor, reading: RoundReading, context: SlowdownContext): Examined {
  const examine = (hasNoOtherCause: boolean): Examined => {
    const evaluated = stepProbes(monitor, context.round, reading, hasNoOtherCause);
    const slow = evaluated.filter(({ track, status }) => isTrackSlow(track) && status.state !== "Unknown");
    return { evaluated, finding: findSlowdown(slow, context) };
  };
  const examined = examine(false);
  const isInconclusive = examined.finding?.causes.every((cause) => cause === "NodeProcessor") === true;
  return context.ongoing === undefined && isInconclusive ? examine(true) : examined;
}

function stepDependencies(
  monitor: GuestMonitor,
  round: MonitoringRound,
  reading: RoundReading,
): { readonly services: GuestMonitor["services"]; readonly dependencies: DependencyStatus[] } {
  const probed = "problem" in round.probed ? undefined : round.probed;
  const services = new Map<string, ProbeTrack>();
  const dependencies = (round.spec.dependsOn ?? []).map(({ protectedVm, service: name = "" }) => {
    if (protectedVm !== undefined) {
      return describeProtectedVm(round, protectedVm);
    }
    const seen = { samples: entryOf(probed?.services, name), problem: entryOf(round.serviceProblems, name) };
    // The prober connects to a Service directly, so the guest's layers and protection do not affect its latency.
    const serviceReading = { ...reading, rates: new Map(), round: { ...reading.round, isInSync: true } };
    const { track, status } = evaluateProbe({ name }, monitor.services.get(name), serviceReading, seen);
    services.set(name, track);
    return describeDependency("Service", name, status);
  });
  return { services, dependencies };
}

function listFailureEffects(monitor: GuestMonitor, evaluated: readonly EvaluatedProbe[]): readonly MonitorEffect[] {
  return evaluated.flatMap(({ probe: { name }, track }): MonitorEffect[] => {
    const wasFailing = monitor.probes.get(name)?.track.failed.isViolated ?? false;
    if (wasFailing === track.failed.isViolated) {
      return [];
    }
    if (wasFailing) {
      const message = `probe ${name} ${track.recent.length === 0 ? "was edited and has been reset" : "has recovered"}`;
      return [{ tag: "probeRecovered", probe: name, message }];
    }
    return [{ tag: "probeFailed", probe: name, message: `probe ${name} fails: ${track.lastFailure ?? "no response"}` }];
  });
}

const listWarningEffects = (monitor: GuestMonitor, evaluated: readonly EvaluatedProbe[]): readonly MonitorEffect[] =>
  evaluated.flatMap(({ status: { name, warning } }): MonitorEffect[] =>
    warning === undefined || warning === monitor.probes.get(name)?.warnings.status.warning
      ? []
      : [{ tag: "probeWarned", probe: name, message: `probe ${name}: ${warning}` }],
  );

/** Closes a slowdown, with an explanation if the service has not become faster. */
function endSlowdown(ongoing: Slowdown, evaluated: readonly EvaluatedProbe[], atMs: number): Slowdown {
  const { healthy, recent = [] } = evaluated.find(({ probe }) => probe.name === ongoing.probe)?.track ?? {};
  const isNewBaseline =
    atMs - Date.parse(ongoing.since) >= REBASELINE_AFTER_MS &&
    scoreSlowness(healthy?.latencyMs ?? 0, ongoing.healthyMs ?? Infinity) >= 0.5;
  const unseen = recent.length <= 1 ? " Its end was not seen: the probe was changed, fails or is not measured." : "";
  const suffix = isNewBaseline ? " It has lasted for a day, and is the new baseline." : unseen;
  return { ...ongoing, until: encodeTime(atMs), says: ongoing.says.slice(0, 1_024 - suffix.length) + suffix };
}

/** Drops the remedy after a change of node or mode, where it no longer applies. */
function carrySlowdown(slowdown: Slowdown | undefined, { discontinuity }: RoundReading): Slowdown | undefined {
  if (discontinuity !== "moved" || slowdown === undefined) {
    return slowdown;
  }
  const { remedy, ...finding } = slowdown;
  return remedy === undefined ? slowdown : finding;
}

/** Applies one round. `status.usage` is omitted. A slowdown has one `slowdownBegan`, however many probes it affects. */
export function stepMonitor(
  monitor: GuestMonitor,
  round: MonitoringRound,
): { readonly monitor: GuestMonitor; readonly status: MonitoringStatus; readonly effects: readonly MonitorEffect[] } {
  const reading = readRound(monitor.reading, round);
  const { services, dependencies } = stepDependencies(monitor, round, reading);
  const before = carrySlowdown(monitor.slowdown, reading);
  const ongoing = ongoingOf(before);
  const { evaluated, finding } = examineProbes(monitor, reading, {
    round,
    services,
    dependencies,
    changes: reading.changes,
    ongoing,
  });
  const effects = [...listFailureEffects(monitor, evaluated), ...listWarningEffects(monitor, evaluated)];
  let slowdown = finding ?? before;
  if (ongoing !== undefined && !evaluated.some(({ track }) => isTrackSlow(track))) {
    slowdown = endSlowdown(ongoing, evaluated, round.atMs);
    effects.push({ tag: "slowdownEnded", slowdown });
  } else if (ongoing === undefined && slowdown !== undefined && slowdown !== before) {
    effects.push({ tag: "slowdownBegan", slowdown });
  }
  const probes = new Map(
    evaluated.map(({ probe, request, track, warnings }) => [probe.name, { request, track, warnings }]),
  );
  const status = {
    at: encodeTime(round.atMs),
    probes: evaluated.map((one) => one.status),
    ...omitUndefined({ slowdown }),
    ...(dependencies.length === 0 ? {} : { dependencies }),
  };
  return { monitor: { reading, probes, services, slowdown }, status, effects };
}
