/**
 * Restart policy and backoff for engines.
 *
 * An engine that requests a restart gets it immediately, because its guest is unprotected until then. A fenced engine
 * waits briefly, so that the guest can serve its waiting clients before the resync competes for links and CPUs. A
 * failed engine backs off: 50 ms at first, to restore protection quickly, then doubling up to 5 s, so that a persistent
 * fault does not overload the host. An uptime of 10 s resets the count. A clean exit within a second counts as a
 * failure, so that two sides that keep fencing each other do not spin.
 */
import type { EngineExitReason } from "./assignment.ts";

export type RestartHistory = { readonly failuresCount: number };
export const freshHistory: RestartHistory = { failuresCount: 0 };

/** `reason` is undefined if the process exited without reporting one. */
export type EngineTermination = { readonly reason: EngineExitReason | undefined; readonly uptimeMs: number };

export type RestartDecision =
  { readonly tag: "restart"; readonly afterMs: number; readonly history: RestartHistory } | { readonly tag: "rest" };

const FIRST_DELAY_MS = 50;
const DELAY_MS_MAX = 5_000;
const STABLE_AFTER_MS = 10_000;
const CLEAN_EXIT_UPTIME_MS_MIN = 1_000;
const FENCED_DELAY_MS = 700;

export function decideRestart(termination: EngineTermination, history: RestartHistory): RestartDecision {
  if (termination.reason === "ended" || termination.reason === "released") {
    return { tag: "rest" };
  }
  const failuresBefore = termination.uptimeMs >= STABLE_AFTER_MS ? 0 : history.failuresCount;
  const isCleanExit =
    termination.reason === "fenced" || termination.reason === "restart" || termination.reason === "stopped";
  if (isCleanExit && termination.uptimeMs >= CLEAN_EXIT_UPTIME_MS_MIN) {
    return {
      tag: "restart",
      afterMs: termination.reason === "fenced" ? FENCED_DELAY_MS : 0,
      history: { failuresCount: failuresBefore },
    };
  }
  const afterMs = Math.min(DELAY_MS_MAX, FIRST_DELAY_MS * 2 ** Math.min(failuresBefore, 30));
  return { tag: "restart", afterMs, history: { failuresCount: failuresBefore + 1 } };
}
