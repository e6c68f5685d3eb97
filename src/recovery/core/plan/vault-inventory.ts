/** Inventory of a vault, for recovering a whole site: each VM with its start order and the point to start it from. */
import type { VaultVm } from "../../../api/vault-vms.ts";
import type { PointSummary, StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import { choosePoint } from "./point-choice.ts";
import { parseModeAndStart } from "./source-protection.ts";

export type InventoryEntry = Pick<VaultVm, "namespace" | "isAllowed"> & { readonly stored: StoredGuest };

const DORMANT_MS = 86_400_000;
/** The most work that a VM loses for the sake of consistency with its group. */
const GROUP_LAG_MS_MAX = 15 * 60_000;

export function buildVaultInventory(entries: readonly InventoryEntry[], nowMs: number): readonly VaultVm[] {
  return entries.map(({ stored, namespace, isAllowed }) => {
    const { guest, site, disks } = stored;
    const siteGuests = entries.map((entry) => entry.stored).filter((other) => other.site === site);
    // One VM with a wrong clock must not make all others look dormant.
    const siteEndMs = Math.max(...siteGuests.map(readNewestMs).filter((ms) => ms <= nowMs + GROUP_LAG_MS_MAX));
    const shared = findGroupPoint(stored, siteGuests);
    const point = shared ?? findLatest(stored);
    return {
      guest: guest.name,
      uid: guest.uid,
      site,
      namespace,
      isAllowed,
      isDormant: siteEndMs - readNewestMs(stored) > DORMANT_MS,
      ...parseModeAndStart(guest.manifest),
      group: shared?.group?.name.split("/").at(-1),
      point: point && { number: point.number, at: point.at },
      bytes: disks.reduce((sum, { bytes }) => sum + bytes, 0),
    };
  });
}

const readNewestMs = ({ points }: StoredGuest): number => Date.parse(points[0]?.at ?? "");

function findLatest(stored: StoredGuest): PointSummary | undefined {
  const choice = choosePoint(stored, "Latest");
  return choice.tag === "found" ? choice.value : undefined;
}

/** The newest recent instant for which every member of the VM's group has a usable point. */
function findGroupPoint({ points }: StoredGuest, siteGuests: readonly StoredGuest[]): PointSummary | undefined {
  return points.find(({ group, at }) => {
    const hasInstant = (other: StoredGuest): boolean =>
      readNewestMs(other) - Date.parse(at) <= GROUP_LAG_MS_MAX &&
      findLatest({
        ...other,
        points: other.points.filter((each) => each.at === at && each.group?.name === group?.name),
      }) !== undefined;
    return group !== undefined && siteGuests.filter(hasInstant).length === group.size;
  });
}
