/**
 * Tracks the VM pauses that this process causes, to recognize their STOP and RESUME events.
 *
 * QEMU emits both before it responds to the command, so they may be ours while such a command is in flight. Pauses are
 * counted per monitor, because a checkpoint may overlap with the end of a mirror.
 */
import { type QmpClient, type QmpOutcome } from "./qmp-client.ts";
import { type QmpRequest } from "./qmp-commands.ts";

const underWay = new WeakMap<QmpClient, Set<Promise<void>>>();

export function hasOwnStop(qmp: QmpClient): boolean {
  return (underWay.get(qmp)?.size ?? 0) > 0;
}

/** Counts the stop from now until `answered` settles, which it must without rejecting. */
export function countOwnStop(qmp: QmpClient, answered: Promise<unknown>): void {
  const stops = underWay.get(qmp) ?? new Set();
  underWay.set(qmp, stops);
  const stop = answered.then(() => {
    stops.delete(stop);
  });
  stops.add(stop);
}

type StopTeller = (isUnderWay: boolean) => void;
const tellers = new WeakMap<QmpClient, StopTeller>();

/** Registers the clock compensation callback, which runs before and after each internal pause. */
export function tellOwnStops(qmp: QmpClient, tell: StopTeller): void {
  tellers.set(qmp, tell);
}

/** Runs `send` as an internal pause: the guest's clocks advance as if it had kept running. */
async function stopUnnoticed<Answer>(qmp: QmpClient, send: () => Promise<Answer>): Promise<Answer> {
  const tell = tellers.get(qmp);
  tell?.(true);
  try {
    return await send();
  } finally {
    tell?.(false);
  }
}

/** Sends all requests in one write, as one stop of our own; settles as QmpClient.batch does. */
export function sendOwnStop(qmp: QmpClient, requests: readonly QmpRequest[]): Promise<readonly QmpOutcome[]> {
  const outcomes = stopUnnoticed(qmp, () => qmp.batch(requests, { timeoutMs: 0 }));
  countOwnStop(qmp, outcomes);
  return outcomes;
}

/** Resolves when all of our own stops that are in flight now have ended. */
export async function waitForOwnStops(qmp: QmpClient): Promise<void> {
  await Promise.all([...(underWay.get(qmp) ?? [])]);
}
