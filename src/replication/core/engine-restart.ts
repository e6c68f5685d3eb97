/**
 * Restart policy and backoff for engines.
 *
 * An engine that requests a restart gets it immediately, because its guest is unprotected until then. A fenced engine
 * waits briefly, so that the guest can serve its waiting clients before the resync competes for links and CPUs. A
 * failed engine backs off: 50 ms at first, to restore protection quickly, then doubling up to 5 s, so that a persistent
 * fault does not overload the host. An uptime of 10 s resets the count. A clean exit within a second counts as a
 * failure, so that two sides that keep fencing each other do not spin.
 */
import { type EngineExitReason } from "./assignment.ts";

export type RestartHistory = { readonly failuresCount: number };
export const freshHistory: RestartHistory = { failuresCount: 0 };

/** `reason` is undefined if the process exited without reporting one. */
export type EngineEnd = { readonly reason: EngineExitReason | undefined; readonly livedMs: number };

export type RestartDecision =
  { readonly tag: "restart"; readonly afterMs: number; readonly history: RestartHistory } | { readonly tag: "rest" };

const FIRST_DELAY_MS = 50;
const DELAY_MS_MAX = 5_000;
const STABLE_AFTER_MS = 10_000;
const ORDERLY_LIFE_MS_MIN = 1_000;
const AFTER_MOVE_MS = 700;

export function decideRestart(end: EngineEnd, history: RestartHistory): RestartDecision {
  if (end.reason === "ended" || end.reason === "released") {
    return { tag: "rest" };
  }
  const failuresBefore = end.livedMs >= STABLE_AFTER_MS ? 0 : history.failuresCount;
  const inOrder = end.reason === "fenced" || end.reason === "restart" || end.reason === "stopped";
  if (inOrder && end.livedMs >= ORDERLY_LIFE_MS_MIN) {
    return {
      tag: "restart",
      afterMs: end.reason === "fenced" ? AFTER_MOVE_MS : 0,
      history: { failuresCount: failuresBefore },
    };
  }
  const afterMs = Math.min(DELAY_MS_MAX, FIRST_DELAY_MS * 2 ** Math.min(failuresBefore, 30));
  return { tag: "restart", afterMs, history: { failuresCount: failuresBefore + 1 } };
}
