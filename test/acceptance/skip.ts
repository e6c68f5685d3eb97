/** Thrown by a case that cannot run on this cluster or with this VM. */
export class Skip extends Error {}

export function skipUnless(condition: boolean, reason: string): asserts condition {
  if (!condition) {
    throw new Skip(reason);
  }
}
