/** What a guest's record says of its returns from a cluster (cluster-returns.ts), and what follows from that. Pure. */
import { type Whereabouts } from "../../../replication/core/journal/recovery-order.ts";
import { type ClusterReturn, type GuestRecord, hasBegunReturn } from "./guest-record.ts";

/** Returns that were called off are remembered so that a late request cannot begin them again; only so many of them. */
const CALLED_OFF_MAX = 16;

export const findClusterReturn = ({ clusterReturns = [] }: GuestRecord, uid: string): ClusterReturn | undefined =>
  clusterReturns.find((each) => each.uid === uid);

/** The return that is under way. Another start of the guest, or giving it back, ends it. */
export const findOpenReturn = ({ clusterReturns = [], start }: GuestRecord): ClusterReturn | undefined =>
  clusterReturns.find(({ end, generation }) => end === undefined && generation === start?.generation);

/** Why the cluster of this return has to let the guest stand still; null if it may run it. */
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

/** The guest's site is offered no point any more. Its disks may hold a part of one, so it is not simply given the guest back. */
export function withReturnCalledOff(record: GuestRecord, own: ClusterReturn): GuestRecord {
  const { start } = record;
  const isOpen = start !== null && findOpenReturn(record) === own;
  const wasReturning = hasBegunReturn(record) ? true : undefined;
  const without = isOpen ? { ...record, start: { ...start, returning: undefined, wasReturning } } : record;
  return withClusterReturn(without, { ...own, left: undefined, end: "CalledOff" });
}

/** The ids of the points that retention has to leave: the one that the site is to get, and those that it may hold now. */
export function listReturnPoints(record: GuestRecord): readonly string[] {
  const offered = record.start?.returning?.id;
  return [...(findOpenReturn(record)?.heldPoints ?? []), ...(offered === undefined ? [] : [offered])];
}
