import { setTimeout as sleep } from "node:timers/promises";

const patienceMs = 300_000;
const lookMs = 100;

type Seen<T> = T | undefined | false;

/**
 * Polls until there is a result, and returns it. A failed poll is retried, because the API server may be slow. The
 * timeout error after five minutes names `what` and the last such error.
 */
export async function waitUntil<T>(what: string, look: () => Seen<T> | Promise<Seen<T>>): Promise<T> {
  const deadlineMs = Date.now() + patienceMs;
  let cause: unknown;
  while (Date.now() < deadlineMs) {
    try {
      const seen = await look();
      if (seen !== undefined && seen !== false) {
        return seen;
      }
    } catch (error) {
      cause = error;
    }
    await sleep(lookMs);
  }
  throw new Error(`timed out waiting until ${what}`, { cause });
}
