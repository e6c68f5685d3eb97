import { startLateTimer } from "./late-timer.ts";

/** Resolves after the time, or as soon as the signal is aborted. */
export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal.addEventListener("abort", end);
    if (signal.aborted) {
      end();
    }
  });
}

/** Promise.race with a timeout, which resolves to undefined. */
export async function firstWithin<T>(ms: number, promises: Iterable<Promise<T>>): Promise<T | undefined> {
  const timeout = Promise.withResolvers<undefined>();
  const stopTimer = startLateTimer(ms, () => {
    timeout.resolve(undefined);
  });
  try {
    return await Promise.race([...promises, timeout.promise]);
  } finally {
    stopTimer();
  }
}
