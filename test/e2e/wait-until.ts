import { setTimeout as sleep } from "node:timers/promises";

const waitTimeoutMs = 300_000;
const pollMs = 100;

type PollResult<T> = T | undefined | false;

/**
 * Polls until there is a result, and returns it. A failed poll is retried, because the API server may be slow. The
 * timeout error after five minutes names `what` and the last such error.
 */
export async function waitUntil<T>(what: string, poll: () => PollResult<T> | Promise<PollResult<T>>): Promise<T> {
  const deadlineMs = Date.now() + waitTimeoutMs;
  let cause: unknown;
  while (Date.now() < deadlineMs) {
    try {
      const result = await poll();
      if (result !== undefined && result !== false) {
        return result;
      }
    } catch (error) {
      cause = error;
    }
    await sleep(pollMs);
  }
  throw new Error(`timed out waiting until ${what}`, { cause });
}
