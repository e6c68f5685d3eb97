/**
 * Memoized parsing. A scenario reads every object several times a second, and validation would take half of its run time.
 */

/** `parse`, but for an object that has not changed since its last time it returns the same result. */
export function parseOnce<Parsed>(
  parse: (object: unknown, subject: string) => Parsed,
): (object: object, subject: string) => Parsed {
  const known = new WeakMap<object, { readonly text: string; readonly parsed: Parsed }>();
  return (object, subject) => {
    const text = JSON.stringify(object);
    const last = known.get(object);
    if (last?.text === text) {
      return last.parsed;
    }
    const parsed = parse(object, subject);
    known.set(object, { text, parsed });
    return parsed;
  };
}
