/** Calls `act` for each member of a list, for several at a time. After the first failure no more are begun. */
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
  // Nothing is still under way when it rejects.
  const ended = await Promise.allSettled(Array.from({ length: atATime }, runNext));
  const failed = ended.find((each) => each.status === "rejected");
  if (failed !== undefined) {
    throw failed.reason as Error;
  }
}
