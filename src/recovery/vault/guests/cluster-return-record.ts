/** Queries and updates of the cluster failbacks in a guest's record; see cluster-returns.ts. Pure. */
import { type Whereabouts } from "../../../replication/core/journal/recovery-order.ts";
import { type ClusterReturn, type GuestRecord, hasBegunReturn } from "./guest-record.ts";

/** The number of cancelled failbacks that are retained, so that a late request cannot restart them. */
const CALLED_OFF_MAX = 16;

export const findClusterReturn = ({ clusterReturns = [] }: GuestRecord, uid: string): ClusterReturn | undefined =>
  clusterReturns.find((each) => each.uid === uid);

/** The failback in progress. Another start of the guest, or `--give-back`, ends it. */
export const findOpenReturn = ({ clusterReturns = [], start }: GuestRecord): ClusterReturn | undefined =>
  clusterReturns.find(({ end, generation }) => end === undefined && generation === start?.generation);

/** The location that supersedes the cluster of this failback; null if that cluster may run the guest. */
export function findSiteBeyond(record: GuestRecord, own: ClusterReturn): Whereabouts | null {
  if (own.end === "CalledOff") {
    return null;
  }
  if (own.left !== undefined || findOpenReturn(record) === own) {
    return own.left ?? null;
  }
  const { generation, start, site } = record;
  const { by, reason, at } = start ?? { by: "the vault", reason: `it was given back to ${site}`, at: own.at };
  return { generation, by, reason, at };
}

export function withClusterReturn(record: GuestRecord, own: ClusterReturn): GuestRecord {
  const all = [...(record.clusterReturns ?? []).filter(({ uid }) => uid !== own.uid), own];
  const forgotten = all.filter(({ end }) => end === "CalledOff").slice(0, -CALLED_OFF_MAX);
  return { ...record, clusterReturns: all.filter((each) => !forgotten.includes(each)) };
}

/**
 * Withdraws the offered point. The source site's disks may hold part of it, so the site is not allowed to run the guest.
 */
export function withReturnCalledOff(record: GuestRecord, own: ClusterReturn): GuestRecord {
  const { start } = record;
  const isOpen = start !== null && findOpenReturn(record) === own;
  const wasReturning = hasBegunReturn(record) ? true : undefined;
  const without = isOpen ? { ...record, start: { ...start, returning: undefined, wasReturning } } : record;
  return withClusterReturn(without, { ...own, left: undefined, end: "CalledOff" });
}

/** The ids of the points that retention must preserve: the offered one, and those that the site may hold now. */
export function listReturnPoints(record: GuestRecord): readonly string[] {
  const offered = record.start?.returning?.id;
  return [...(findOpenReturn(record)?.heldPoints ?? []), ...(offered === undefined ? [] : [offered])];
}
