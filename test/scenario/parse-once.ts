/**
 * Memoized parsing. A scenario reads every object several times a second, and validation would take half of its run time.
 */
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";

type Version = ClusterObject & { readonly status?: unknown };

/** The simulated cluster replaces the top-level fields of a stored object, and never changes them in place. */
export const isSameVersion = (left: Version, right: Version): boolean =>
  left.metadata === right.metadata && left.spec === right.spec && left.status === right.status;

/** `parse`, but for an object that has not changed since its last time it returns the same result. */
export function parseOnce<Parsed>(
  parse: (object: ClusterObject, subject: string) => Parsed,
): (object: ClusterObject, subject?: string) => Parsed {
  const known = new WeakMap<object, { readonly version: ClusterObject; readonly parsed: Parsed }>();
  return (object, subject = object.metadata.name) => {
    const last = known.get(object);
    if (last !== undefined && isSameVersion(last.version, object)) {
      return last.parsed;
    }
    const parsed = parse(object, subject);
    known.set(object, { version: { ...object }, parsed });
    return parsed;
  };
}
