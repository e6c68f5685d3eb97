/** Selection of a consistent set of points for a consistency group. Pure. */
import type { StoredPoint } from "../store/stored-point.ts";
import { VaultRefusal } from "./vault-refusal.ts";
import { listUpTo } from "../../../lib/past-time.ts";

type NamedGuest = { readonly name: string; readonly uid: string; readonly site: string };
type GroupGuest = NamedGuest & {
  readonly points: readonly Pick<StoredPoint, "at" | "group" | "damage">[];
  /** For a start: the time of the point on which the guest's current run is based. */
  readonly runAt?: string | undefined;
};

export type GroupInstant = {
  readonly at: string;
  readonly guests: readonly NamedGuest[];
  /** The number of newer instants skipped because a point of theirs is damaged. */
  readonly skippedCount: number;
};

/**
 * The newest instant, up to `atMs`, of which all guests of the group have an intact point. Without a time, an instant from which a
 * guest was already started comes first. Throws a {@link VaultRefusal} when there is none.
 * `name` may end with `@UID` of one or more members, to choose between VMs of one name.
 */
export function chooseGroupInstant(
  guests: readonly GroupGuest[],
  name: string,
  atMs = Infinity,
  allowsDamage = false,
): GroupInstant {
  const all = listSelectedInstants(guests, name);
  const found = all.filter(({ at }) => Date.parse(at) <= atMs);
  const complete = found.filter((instant) => instant.guests.length === instant.size);
  const sorted = listUpTo(
    complete.toSorted((a, b) => Date.parse(b.at) - Date.parse(a.at)),
    atMs,
  );
  const started = atMs === Infinity ? sorted.find(({ isStarted }) => isStarted) : undefined;
  if (started === undefined) {
    assertUnambiguous(all, name);
  }
  const chosen = started ?? sorted.find(({ isDamaged, isStarted }) => allowsDamage || isStarted || !isDamaged);
  if (chosen !== undefined) {
    return { at: chosen.at, guests: chosen.guests, skippedCount: chosen === started ? 0 : sorted.indexOf(chosen) };
  }
  if (sorted.length > 0) {
    const message = `the points of ${name} of that time are damaged: choose another time, or add --allow-damaged`;
    throw new VaultRefusal("NotFound", message).withSubcode("PointDamaged");
  }
  const message =
    found.length > 0
      ? `the VMs of ${name} have no points from a common instant: select them one by one`
      : `there is no group ${name} with points of that time; ${formatGroups(guests)}`;
  throw new VaultRefusal("NotFound", message);
}

type StoredInstant = {
  readonly at: string;
  readonly size: number;
  readonly guests: NamedGuest[];
  isDamaged: boolean;
  isStarted: boolean;
};

/**
 * The newest instant may be that of blank VMs that were recreated after a disaster, so the time cannot be used to choose.
 */
function assertUnambiguous(instants: readonly StoredInstant[], group: string): void {
  const members = instants.flatMap(({ guests, size }) => (guests.length === size ? guests : []));
  for (const name of new Set(members.map((member) => member.name))) {
    const choices = new Set(members.filter((member) => member.name === name).map(({ uid }) => `${group}@${uid}`));
    if (choices.size > 1) {
      throw new VaultRefusal("BadRequest", `${group} has several VMs named ${name}: use ${[...choices].join(" or ")}`);
    }
  }
}

function listSelectedInstants(guests: readonly GroupGuest[], name: string): readonly StoredInstant[] {
  const [group = "", ...uids] = name.split("@");
  return listInstants(guests, group).filter((instant) =>
    uids.every((requested) => instant.guests.some(({ uid }) => uid === requested)),
  );
}

function listInstants(all: readonly GroupGuest[], requested: string): readonly StoredInstant[] {
  const found = new Map<string, StoredInstant>();
  for (const { name, uid, site, points, runAt } of all) {
    for (const { at, group, damage } of points.filter(
      ({ group }) => group !== undefined && [group.name, `${site}:${group.name}`].includes(requested),
    )) {
      const key = `${at} ${site}`; // Another site may have a group of the same name.
      const instant = found.get(key) ?? { at, size: group?.size ?? 0, guests: [], isDamaged: false, isStarted: false };
      instant.guests.push({ name, uid, site });
      instant.isDamaged ||= damage !== undefined;
      instant.isStarted ||= at === runAt;
      found.set(key, instant);
    }
  }
  const sites = new Set([...found.values()].flatMap(({ guests }) => guests.map(({ site }) => `${site}:${requested}`)));
  if (sites.size > 1) {
    throw new VaultRefusal("BadRequest", `several sites have a group ${requested}: use ${[...sites].join(" or ")}`);
  }
  return [...found.values()];
}

function formatGroups(guests: readonly GroupGuest[]): string {
  const groups = new Set(guests.flatMap(({ points }) => points.flatMap(({ group }) => group?.name ?? [])));
  return groups.size === 0 ? "no VM has points of a group" : `groups are ${[...groups].join(", ")}`;
}
