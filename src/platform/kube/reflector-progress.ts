/**
 * Reflector state machine: chooses the next list or watch, and the delay before it. Pure.
 *
 *   list --listed--> watch --ended, transient failure--> watch from the last version
 *    ^                 |
 *    +-- 410, a permanent failure, or the third consecutive server error
 */
import { backOff } from "../../lib/backoff.ts";
export type ReflectorStep = { readonly tag: "list" } | { readonly tag: "watch"; readonly resourceVersion: string };

export type Progress = {
  readonly step: ReflectorStep;
  /** The delay before the step. */
  readonly delayMs: number;
  /** Consecutive steps without progress. */
  readonly failedCount: number;
  /** Consecutive server errors that the resource version may have caused. */
  readonly serverErrorCount: number;
  readonly listedCount: number;
  /** The last list took so long that its continue token expired. */
  readonly hasExpired: boolean;
};

type WatchResult = {
  /** The version of the last event. */
  readonly resourceVersion: string;
  /** The watch received an event, or stayed open for a while. */
  readonly madeProgress: boolean;
};

export type ReflectorEvent =
  | { readonly tag: "listed"; readonly resourceVersion: string }
  /** A list or watch failed. */
  | { readonly tag: "failed"; readonly error: unknown; readonly isExpired: boolean }
  | ({ readonly tag: "watchEnded" } & WatchResult)
  | ({ readonly tag: "watchFailed"; readonly error: unknown; readonly suspicion: VersionSuspicion } & WatchResult);

/** The likelihood that the resource version is unusable. An outage is no evidence of that, but a rejection is. */
export type VersionSuspicion = "none" | "some" | "certainty";

export type BackoffTiming = { readonly backoffMinMs: number; readonly backoffMaxMs: number };

export const initialProgress: Progress = {
  step: { tag: "list" },
  delayMs: 0,
  failedCount: 0,
  serverErrorCount: 0,
  listedCount: 0,
  hasExpired: false,
};

const serverErrorCountMax = 3;

export function nextStep(progress: Progress, event: ReflectorEvent, timing: BackoffTiming): Progress {
  switch (event.tag) {
    case "listed":
      return {
        step: { tag: "watch", resourceVersion: event.resourceVersion },
        delayMs: 0,
        failedCount: 0,
        serverErrorCount: 0,
        listedCount: progress.listedCount + 1,
        hasExpired: false,
      };
    case "failed":
      return { ...delayRetry(progress, timing), step: { tag: "list" }, hasExpired: event.isExpired };
    case "watchEnded":
    case "watchFailed":
      return afterWatch(progress, event, timing);
  }
}

function afterWatch(
  progress: Progress,
  event: Extract<ReflectorEvent, { resourceVersion: string; madeProgress: boolean }>,
  timing: BackoffTiming,
): Progress {
  const rewatch = { tag: "watch", resourceVersion: event.resourceVersion } as const;
  const current = event.madeProgress ? { ...progress, failedCount: 0, serverErrorCount: 0 } : progress;
  if (event.tag === "watchEnded") {
    const next = event.madeProgress ? { ...current, delayMs: 0 } : delayRetry(current, timing);
    return { ...next, step: rewatch };
  }
  const serverErrorCount = current.serverErrorCount + (event.suspicion === "some" ? 1 : 0);
  const mustList = event.suspicion === "certainty" || serverErrorCount >= serverErrorCountMax;
  return { ...delayRetry(current, timing), serverErrorCount, step: mustList ? { tag: "list" } : rewatch };
}

/** Doubles the waiting time after each failure. */
function delayRetry(progress: Progress, { backoffMinMs, backoffMaxMs }: BackoffTiming): Progress {
  const delayMs = backOff({ firstMs: backoffMinMs, maxMs: backoffMaxMs }, progress.failedCount);
  return { ...progress, delayMs, failedCount: progress.failedCount + 1 };
}
