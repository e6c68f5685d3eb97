/**
 * Tracks the VM pauses that this process causes, to recognize their STOP and RESUME events.
 *
 * QEMU emits both before it responds to the command, so they may be ours while such a command is in flight. Pauses are
 * counted per monitor, because a checkpoint may overlap with the end of a mirror.
 */
import type { QmpClient, QmpOutcome } from "./qmp-client.ts";
import type { QmpRequest } from "./qmp-commands.ts";

const inFlight = new WeakMap<QmpClient, Set<Promise<void>>>();

export function hasOwnStop(qmp: QmpClient): boolean {
  return (inFlight.get(qmp)?.size ?? 0) > 0;
}

/** Counts the stop from now until `settled` settles, which it must without rejecting. */
export function countOwnStop(qmp: QmpClient, settled: Promise<unknown>): void {
  const stops = inFlight.get(qmp) ?? new Set();
  inFlight.set(qmp, stops);
  const stop = settled.then(() => {
    stops.delete(stop);
  });
  stops.add(stop);
}

type StopListener = (isActive: boolean) => void;
const listeners = new WeakMap<QmpClient, StopListener>();

/** Registers the clock compensation callback, which runs before and after each internal pause. */
export function setOwnStopListener(qmp: QmpClient, listener: StopListener): void {
  listeners.set(qmp, listener);
}

/** Runs `send` as an internal pause: the guest's clocks advance as if it had kept running. */
async function withClockCompensation<Result>(qmp: QmpClient, send: () => Promise<Result>): Promise<Result> {
  const listener = listeners.get(qmp);
  listener?.(true);
  try {
    return await send();
  } finally {
    listener?.(false);
  }
}

/** Sends all requests in one write, as one stop of our own; settles as QmpClient.batch does. */
export function sendOwnStop(qmp: QmpClient, requests: readonly QmpRequest[]): Promise<readonly QmpOutcome[]> {
  const outcomes = withClockCompensation(qmp, () => qmp.batch(requests, { timeoutMs: 0 }));
  countOwnStop(qmp, outcomes);
  return outcomes;
}

/** Runs `work`, which stops and resumes the guest with separate commands, as one stop of our own. */
export function runAsOwnStop(qmp: QmpClient, work: () => Promise<void>): Promise<void> {
  const done = withClockCompensation(qmp, work);
  countOwnStop(qmp, Promise.allSettled([done]));
  return done;
}

/** Resolves when all of our own stops that are in flight now have ended. */
export async function waitForOwnStops(qmp: QmpClient): Promise<void> {
  await Promise.all([...(inFlight.get(qmp) ?? [])]);
}
