/**
 * Evaluation of a VM's liveness probe, one round per period. Only rounds in which the VM executes undisturbed count, so that neither
 * a pause, a failover nor the loss of the standby is taken for a hung guest OS.
 */
import type { LivenessFailure, LivenessProbe } from "../../api/liveness-probe.ts";
import type { EngineReport } from "../../replication/core/assignment.ts";

/** `address` is that of this replica's pod. */
export type LivenessAssignment = { readonly probe: LivenessProbe; readonly address?: string | undefined };

/** `inconclusive`: the probe did not reach the VM for a reason outside of it. */
export type ProbeOutcome =
  { readonly tag: "passed" | "inconclusive" } | { readonly tag: "failed"; readonly message: string };

export type LivenessView = {
  readonly probe: LivenessProbe;
  readonly detectionTimeoutMs: number;
  /** Changes whenever the guest OS may have begun to boot. */
  readonly boot: string;
  /** Undefined unless the VM executes undisturbed. */
  readonly state: string | undefined;
};

export type LivenessTrack = Pick<LivenessView, "boot" | "state"> & {
  readonly ranSeconds: number;
  readonly failuresCount: number;
  readonly failure?: LivenessFailure | undefined;
};

/** KubeVirt adds this time to the initial delay of every probe. */
const STARTUP_SECONDS = 10;
/** A lost standby holds the VM's output until it is detected. The engine reports that within this further time. */
const REPORT_SECONDS = 10;
/** Backpressure holds a VM for a moment at each burst of writes, which must not keep a hung one from being reset. */
const SLOWDOWN_PERCENT_MIN = 10;

/** The engine's state, if the VM executes at almost full speed and its output is released. */
export function findUndisturbedState(report: EngineReport): string | undefined {
  const { role, state, guestState, isPausedByEngine, slowdownPercent = 0, outputMode, conditions } = report;
  const hasOutput = state === "alone" ? outputMode === "open" : ["syncing", "protected"].includes(state);
  const hasDiskFault = conditions.some(
    ({ type, status, reason }) => type === "DisksHealthy" && status === "False" && reason !== "DisksDiffer",
  );
  const isSlowed = (guestState ?? isPausedByEngine) !== undefined || slowdownPercent >= SLOWDOWN_PERCENT_MIN;
  return role === "primary" && hasOutput && !isSlowed && !hasDiskFault ? state : undefined;
}

/** Discards what was counted under other circumstances. */
export function alignTrack(track: LivenessTrack | undefined, { boot, state }: LivenessView): LivenessTrack {
  if (track?.boot !== boot) {
    return { boot, state, ranSeconds: 0, failuresCount: 0 };
  }
  return track.state === state ? track : { boot, state, ranSeconds: track.ranSeconds, failuresCount: 0 };
}

export const isProbeDue = ({ state, ranSeconds }: LivenessTrack, { initialDelaySeconds }: LivenessProbe): boolean =>
  state !== undefined && ranSeconds >= initialDelaySeconds + STARTUP_SECONDS;

/** Ends a round. `now` is the current time. */
export function stepProbeTrack(
  track: LivenessTrack,
  { probe, detectionTimeoutMs }: LivenessView,
  outcome: ProbeOutcome,
  now: string,
): LivenessTrack {
  const { boot, state } = track;
  const ranSeconds = track.ranSeconds + (state === undefined ? 0 : probe.periodSeconds);
  if (outcome.tag !== "failed") {
    return { boot, state, ranSeconds, failuresCount: 0 };
  }
  const failuresCount = track.failuresCount + 1;
  const hasOutlastedDetection =
    track.failuresCount * probe.periodSeconds >= detectionTimeoutMs / 1_000 + REPORT_SECONDS;
  const hasFailed = failuresCount >= probe.failureThreshold && hasOutlastedDetection;
  const failure = track.failure ?? (hasFailed ? { at: now, message: outcome.message } : undefined);
  return { boot, state, ranSeconds, failuresCount, failure };
}
