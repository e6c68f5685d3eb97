/** Selects the guest and the recovery point that a ProtectedVM refers to. */
import type { PointSummary, StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import { isValidAt } from "../../../api/recover-from.ts";
import { listUpTo, parseDateTime } from "../../../lib/past-time.ts";
import { isDamageMarker } from "../wire/damage-marker.ts";

export type VaultChoice<Value> =
  { readonly tag: "found"; readonly value: Value } | { readonly tag: "missing"; readonly message: string };

const missing = (message: string): VaultChoice<never> => ({ tag: "missing", message });

const LISTED_UIDS_MAX = 10;

/**
 * Nothing but the uid decides between VMs of one name. The newest points may be those of a blank VM that GitOps recreated after a
 * disaster, or of an intruder, and their times come from the site's clock.
 */
export function chooseGuest(
  guests: readonly StoredGuest[],
  { guest: name, uid }: { readonly guest: string; readonly uid?: string | undefined },
): VaultChoice<StoredGuest> {
  const named = guests.filter(({ guest }) => guest.name === name && (uid === undefined || guest.uid === uid));
  const [first] = named;
  if (first === undefined) {
    const withUid = uid === undefined ? "" : ` with the uid ${uid}`;
    return missing(
      `the vault has no VM ${name}${withUid}: spec.recoverFrom.guest must be NAMESPACE/NAME of its ProtectedVM at the source site`,
    );
  }
  if (named.length > 1) {
    const known = named.slice(0, LISTED_UIDS_MAX).map(describeCandidate).join("; ");
    return missing(
      `the vault has ${named.length} VMs named ${name}: set spec.recoverFrom.uid, or delete this ProtectedVM and repeat the ` +
        `command with --uid. A VM that was recreated may be blank. The uids: ${known}`,
    );
  }
  return { tag: "found", value: first };
}

function describeCandidate({ guest, site, points }: StoredGuest): string {
  const [newest, oldest] = [points[0], points.at(-1)];
  const range = newest && oldest && `points ${oldest.number} of ${oldest.at} to ${newest.number} of ${newest.at}`;
  return `${guest.uid} of ${site} (${range ?? "no points"})`;
}

/** `at` as in spec.recoverFrom. */
export function choosePoint({ guest, points }: StoredGuest, at: string): VaultChoice<PointSummary> {
  const [newest, ...others] = points.toSorted((a, b) => b.number - a.number);
  if (newest === undefined) {
    return missing(`the vault has no complete recovery point of ${guest.name} yet: wait for the first one`);
  }
  const all = [newest, ...others];
  if (!isValidAt(at)) {
    return missing(`spec.recoverFrom.at is "${at}", a day or time that does not exist: correct it`);
  }
  const candidates = listCandidates(all, at);
  const point = candidates.find(({ test }) => !isDamageMarker(test));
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
export function describeNewerDamage({ points }: StoredGuest, chosen: PointSummary): string {
  const damaged = points.filter(({ number, test }) => number > chosen.number && isDamageMarker(test));
  return damaged.length === 0 ? "" : `; newer points are damaged: ${damaged.map(({ number }) => number).join(", ")}`;
}

/** `points`: newest first. Damaged ones are included. */
function listCandidates(points: readonly PointSummary[], at: string): readonly PointSummary[] {
  if (at === "Latest") {
    return points.filter(
      ({ test }) => test === undefined || test.passed || test.isUnknown === true || isDamageMarker(test),
    );
  }
  const atMs = parseDateTime(at);
  return atMs === undefined ? points.filter(({ number }) => number === Number(at)) : listUpTo(points, atMs);
}
