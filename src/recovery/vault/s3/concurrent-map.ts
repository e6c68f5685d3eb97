/** Calls `act` for each item with limited concurrency. No further calls start after the first failure. */
export async function runSideBySide<Member>(
  members: readonly Member[],
  atATime: number,
  act: (member: Member) => Promise<void>,
): Promise<void> {
  const left = members[Symbol.iterator]();
  let hasFailed = false;
  const runNext = async (): Promise<void> => {
    for (let next = left.next(); next.done !== true && !hasFailed; next = left.next()) {
      await act(next.value).catch((error: unknown) => {
        hasFailed = true;
        throw error;
      });
    }
  };
  // Waits for all calls in progress before it rejects.
  const ended = await Promise.allSettled(Array.from({ length: atATime }, runNext));
  const failed = ended.find((each) => each.status === "rejected");
  if (failed !== undefined) {
    throw failed.reason as Error;
  }
}
