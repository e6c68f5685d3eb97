/** Which points of a group's guests belong together: pure. */
import { type StoredPoint } from "../store/stored-point.ts";
import { VaultRefusal } from "./vault-refusal.ts";

type NamedGuest = { readonly name: string; readonly uid: string };
type GroupGuest = NamedGuest & {
  readonly site: string;
  readonly points: readonly Pick<StoredPoint, "at" | "group">[];
};

export type GroupInstant = { readonly at: string; readonly guests: readonly NamedGuest[] };

/**
 * The newest instant, up to `atMs`, of which all guests of the group have a point. Throws a {@link VaultRefusal} when there is none.
 */
export function chooseGroupInstant(guests: readonly GroupGuest[], name: string, atMs = Infinity): GroupInstant {
  const found = listInstants(guests, name).filter(({ at }) => Date.parse(at) <= atMs);
  const whole = found.filter((instant) => instant.guests.length === instant.size);
  const [newest] = whole.toSorted((one, other) => Date.parse(other.at) - Date.parse(one.at));
  if (newest === undefined) {
    const says =
      found.length > 0
        ? `no instant is kept of all guests of ${name}: take them one by one`
        : `there is no group ${name} with points of that time; ${sayGroups(guests)}`;
    throw new VaultRefusal("NotFound", says);
  }
  return { at: newest.at, guests: newest.guests };
}

type KeptInstant = { readonly at: string; readonly size: number; readonly guests: NamedGuest[] };

function listInstants(all: readonly GroupGuest[], wanted: string): readonly KeptInstant[] {
  const found = new Map<string, KeptInstant>();
  for (const { name, uid, site, points } of all) {
    for (const { at, group } of points.filter((point) => point.group?.name === wanted)) {
      const key = `${at} ${site}`; // Another site may have a group of the same name.
      const instant = found.get(key) ?? { at, size: group?.size ?? 0, guests: [] };
      instant.guests.push({ name, uid });
      found.set(key, instant);
    }
  }
  return [...found.values()];
}

function sayGroups(guests: readonly GroupGuest[]): string {
  const groups = new Set(guests.flatMap(({ points }) => points.flatMap(({ group }) => group?.name ?? [])));
  return groups.size === 0 ? "no guest has points of a group" : `groups are ${[...groups].join(", ")}`;
}
