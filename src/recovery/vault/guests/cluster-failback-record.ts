/** Queries and updates of the cluster failbacks in a guest's record; see cluster-failbacks.ts. Pure. */
import type { GuestLocation } from "../../../replication/core/journal/recovery-spec.ts";
import { type ClusterFailback, type GuestRecord, hasFailbackStarted } from "./guest-record.ts";

/** The number of cancelled failbacks that are retained, so that a late request cannot restart them. */
const CANCELLED_MAX = 16;

export const findClusterFailback = ({ clusterReturns = [] }: GuestRecord, uid: string): ClusterFailback | undefined =>
  clusterReturns.find((each) => each.uid === uid);

/** The failback in progress. Another start of the guest, or `--give-back`, ends it. */
export const findActiveFailback = ({ clusterReturns = [], start }: GuestRecord): ClusterFailback | undefined =>
  clusterReturns.find(({ end, generation }) => end === undefined && generation === start?.generation);

/** The location that supersedes the cluster of this failback; null if that cluster may run the guest. */
export function findClusterSupersession(record: GuestRecord, failback: ClusterFailback): GuestLocation | null {
  if (failback.end === "CalledOff") {
    return null;
  }
  if (failback.left !== undefined || findActiveFailback(record) === failback) {
    return failback.left ?? null;
  }
  const { generation, start, site } = record;
  const { by, reason, at } = start ?? { by: "the vault", reason: `it was given back to ${site}`, at: failback.at };
  return { generation, by, reason, at };
}

export function withClusterFailback(record: GuestRecord, failback: ClusterFailback): GuestRecord {
  const all = [...(record.clusterReturns ?? []).filter(({ uid }) => uid !== failback.uid), failback];
  const evicted = all.filter(({ end }) => end === "CalledOff").slice(0, -CANCELLED_MAX);
  return { ...record, clusterReturns: all.filter((each) => !evicted.includes(each)) };
}

/**
 * Withdraws the offered point. The source site's disks may hold part of it, so the site is not allowed to run the guest.
 */
export function withFailbackCancelled(record: GuestRecord, failback: ClusterFailback): GuestRecord {
  const { start } = record;
  const isActive = start !== null && findActiveFailback(record) === failback;
  const wasReturning = hasFailbackStarted(record) ? true : undefined;
  const withoutOffer = isActive ? { ...record, start: { ...start, returning: undefined, wasReturning } } : record;
  return withClusterFailback(withoutOffer, { ...failback, left: undefined, end: "CalledOff" });
}

/** The ids of the points that retention must preserve: the offered one, and those that the site may hold now. */
export function listFailbackPoints(record: GuestRecord): readonly string[] {
  const offered = record.start?.returning?.id;
  return [...(findActiveFailback(record)?.heldPoints ?? []), ...(offered === undefined ? [] : [offered])];
}
