/** Which guest and which recovery point a ProtectedVM means, of those that the vault has. */
import { type PointSummary, type KeptGuest } from "../../../replication/core/journal/recovery-order.ts";
import { isValidAt } from "../../../api/recover-from.ts";
import { listUpTo, parseDateTime } from "../../../lib/past-time.ts";
import { isDamageNotice } from "../wire/damage-notice.ts";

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
  if (!isValidAt(at)) {
    return missing(`spec.recoverFrom.at is "${at}", a day or time that does not exist: correct it`);
  }
  const candidates = listCandidates(all, at);
  const point = candidates.find(({ test }) => !isDamageNotice(test));
  if (point !== undefined) {
    return { tag: "found", value: point };
  }
  if (candidates[0] !== undefined) {
    return missing(
      `recovery point ${candidates[0].number} of ${guest.name} is damaged: name an intact one in spec.recoverFrom.at`,
    );
  }
  const oldest = all.at(-1) ?? newest;
  const range = `points ${oldest.number} of ${oldest.at} to ${newest.number} of ${newest.at}`;
  return missing(
    at === "Latest"
      ? `every recovery point of ${guest.name} has failed its test: name one in spec.recoverFrom.at (${range})`
      : `the vault has no recovery point of ${guest.name} for "${at}": it has ${range}; correct spec.recoverFrom.at`,
  );
}

/** Text for the event of a recovery from `chosen`; empty unless newer points are damaged. */
export function describeNewerDamage({ points }: KeptGuest, chosen: PointSummary): string {
  const damaged = points.filter(({ number, test }) => number > chosen.number && isDamageNotice(test));
  return damaged.length === 0 ? "" : `; newer points are damaged: ${damaged.map(({ number }) => number).join(", ")}`;
}

/** `points`: the youngest first. Damaged ones are included. */
function listCandidates(points: readonly PointSummary[], at: string): readonly PointSummary[] {
  if (at === "Latest") {
    return points.filter(
      ({ test }) => test === undefined || test.passed || test.isUnknown === true || isDamageNotice(test),
    );
  }
  const atMs = parseDateTime(at);
  return atMs === undefined ? points.filter(({ number }) => number === Number(at)) : listUpTo(points, atMs);
}
