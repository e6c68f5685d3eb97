/** Assertions. A failed assertion is a bug: the process must exit, and its supervisor restarts it. */

export class AssertionFailed extends Error {
  override readonly name = "AssertionFailed";
}

/** Throws {@link AssertionFailed} unless `condition` holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) {
    throw new AssertionFailed(message);
  }
}

/** Ends an exhaustive switch. A missing case fails to compile, and an unexpected value throws at run time. */
export function unreachable(value: never): never {
  throw new AssertionFailed(`unreachable: ${JSON.stringify(value)}`);
}

/** Asserts that the value is neither null nor undefined, and returns it. */
export function present<T>(value: T | undefined | null, message: string): T {
  if (value === undefined || value === null) {
    throw new AssertionFailed(message);
  }
  return value;
}
