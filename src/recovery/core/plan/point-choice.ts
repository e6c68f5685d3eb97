/** Which guest and which recovery point a ProtectedVM means, of those that the vault has. */
import { type PointSummary, type KeptGuest } from "../../../replication/core/journal/recovery-order.ts";

export type VaultChoice<Value> =
  { readonly tag: "found"; readonly value: Value } | { readonly tag: "missing"; readonly message: string };

const missing = (message: string): VaultChoice<never> => ({ tag: "missing", message });

const newestOf = ({ points }: KeptGuest): number => Math.max(0, ...points.map(({ at }) => Date.parse(at) || 0));

/**
 * A guest that was made anew under its name has another uid, and its former points are kept for a while: the one with the newest
 * point is meant. Guests of two sites are two guests, and nobody can say which is meant.
 */
export function chooseGuest(
  guests: readonly KeptGuest[],
  { guest: name, uid }: { readonly guest: string; readonly uid?: string | undefined },
): VaultChoice<KeptGuest> {
  const named = guests.filter(({ guest }) => guest.name === name && (uid === undefined || guest.uid === uid));
  const [first, ...others] = named.toSorted((one, other) => newestOf(other) - newestOf(one));
  if (first === undefined) {
    const whose = uid === undefined ? "" : ` with the uid ${uid}`;
    return missing(
      `the vault has no guest ${name}${whose}: spec.recoverFrom.guest must be NAMESPACE/NAME of its ProtectedVM at the site it comes from`,
    );
  }
  const sites = new Map([first, ...others].map((each) => [each.site, each.guest.uid]));
  if (sites.size > 1) {
    const known = [...sites].map(([site, each]) => `${each} of ${site}`).join(", ");
    return missing(`several sites have a guest ${name}: set spec.recoverFrom.uid to one of ${known}`);
  }
  return { tag: "found", value: first };
}

/** `at` as in spec.recoverFrom. */
export function choosePoint({ guest, points }: KeptGuest, at: string): VaultChoice<PointSummary> {
  const [newest, ...others] = points.toSorted((one, other) => other.number - one.number);
  if (newest === undefined) {
    return missing(`the vault has no whole recovery point of ${guest.name} yet: wait for the first one`);
  }
  const all = [newest, ...others];
  const point = findPoint(all, at);
  if (point !== undefined) {
    return { tag: "found", value: point };
  }
  const oldest = all.at(-1) ?? newest;
  const range = `points ${oldest.number} of ${oldest.at} to ${newest.number} of ${newest.at}`;
  return missing(
    at === "Latest"
      ? `every recovery point of ${guest.name} has failed its test: name one in spec.recoverFrom.at (${range})`
      : `the vault has no recovery point of ${guest.name} for "${at}": it has ${range}; correct spec.recoverFrom.at`,
  );
}

/** `points`: the youngest first. */
function findPoint(points: readonly PointSummary[], at: string): PointSummary | undefined {
  if (at === "Latest") {
    return points.find(({ test }) => test === undefined || test.passed || test.isUnknown === true);
  }
  return /^[0-9]+$/.test(at)
    ? points.find(({ number }) => number === Number(at))
    : points.find((point) => Date.parse(point.at) <= Date.parse(at));
}
