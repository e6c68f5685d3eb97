import { setTimeout as sleep } from "node:timers/promises";

const patienceMs = 300_000;
const lookMs = 100;

type Seen<T> = T | undefined | false;

/**
 * Looks until there is something to see, and returns it. A look that fails is repeated, because an API server may be slow just now;
 * the failure after five minutes names `what` and the last such error.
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
  throw new Error(`waited in vain until ${what}`, { cause });
}
