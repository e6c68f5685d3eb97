/** Calls `action` for each item with limited concurrency. No further calls start after the first failure. */
export async function forEachWithConcurrency<Item>(
  items: readonly Item[],
  concurrency: number,
  action: (item: Item) => Promise<void>,
): Promise<void> {
  const remaining = items[Symbol.iterator]();
  let hasFailed = false;
  const runNext = async (): Promise<void> => {
    for (let next = remaining.next(); next.done !== true && !hasFailed; next = remaining.next()) {
      await action(next.value).catch((error: unknown) => {
        hasFailed = true;
        throw error;
      });
    }
  };
  // Waits for all calls in progress before it rejects.
  const results = await Promise.allSettled(Array.from({ length: concurrency }, runNext));
  const failed = results.find((each) => each.status === "rejected");
  if (failed !== undefined) {
    throw failed.reason as Error;
  }
}
