/**
 * A dispute: a difference between the replicas' disks that nothing explains. Either replica may be the damaged one, so neither is
 * copied over the other there. Both store the ranges in their provenance (provenance.ts), and the VM's own writes still reach both.
 *
 * A switchover or a failover does not end it, because those also happen for other reasons. It ends when a person requests a full
 * resync, or when a comparison no longer finds the difference.
 */
import { aLenientObject, aList, aName, aNumber, type ParsedBy } from "../../lib/message-parsers.ts";

/** Keeps the list small enough for the replica record. */
const RANGES_MAX = 64;
/** Each disk has at least one range. */
const DISKS_MAX = 256;

export type DisputedRange = ParsedBy<typeof aDisputedRange>;
const aDisputedRange = aLenientObject({ disk: aName, offset: aNumber, bytes: aNumber });
export const aDisputedRanges = aList(aDisputedRange, DISKS_MAX);

const endOf = ({ offset, bytes }: DisputedRange): number => offset + bytes;

/** Negative if the ranges overlap. `later` must not begin before `earlier`. */
const gapBetween = (earlier: DisputedRange, later: DisputedRange): number =>
  earlier.disk === later.disk ? later.offset - endOf(earlier) : Infinity;

/** Sorts and joins ranges. If there are too many, the closest ones are joined too, so the result may cover more, but never less. */
export function mergeRanges(ranges: readonly DisputedRange[]): readonly DisputedRange[] {
  const sorted = [...Map.groupBy(ranges, ({ disk }) => disk).values()].flatMap((ofDisk) =>
    ofDisk.toSorted((left, right) => left.offset - right.offset),
  );
  const joined = joinRanges(sorted, 0);
  const gaps = joined.slice(1).map((range, index) => gapBetween(joined[index] ?? range, range));
  const closedGaps = gaps.filter(Number.isFinite).toSorted((left, right) => left - right);
  return joinRanges(joined, closedGaps.slice(0, Math.max(0, joined.length - RANGES_MAX)).at(-1) ?? 0);
}

function joinRanges(sorted: readonly DisputedRange[], gapMax: number): readonly DisputedRange[] {
  const joined: DisputedRange[] = [];
  for (const range of sorted) {
    const last = joined.at(-1);
    if (last === undefined || gapBetween(last, range) > gapMax) {
      joined.push(range);
    } else {
      joined[joined.length - 1] = { ...last, bytes: Math.max(endOf(last), endOf(range)) - last.offset };
    }
  }
  return joined;
}

export const isInRanges = (ranges: readonly DisputedRange[], disk: string, offset: number): boolean =>
  ranges.some((range) => range.disk === disk && range.offset <= offset && offset < endOf(range));

/** Names the places, so that a person can find the files that are affected. A record of release 0.4.0 has none. */
export function describeDispute(ranges: readonly DisputedRange[]): string {
  const places = [...Map.groupBy(ranges, ({ disk }) => disk)].map(([disk, ofDisk]) => {
    const kib = Math.ceil(ofDisk.reduce((sum, { bytes }) => sum + bytes, 0) / 1024);
    return ` in up to ${kib} KiB of disk ${disk} from byte ${Math.min(...ofDisk.map(({ offset }) => offset))}`;
  });
  return `the replicas differ${places.slice(0, 4).join(" and")}, and nothing shows which one is damaged, so both are kept`;
}

const KEEP = " keep=";

/** A request for a full resync. It names the node whose data a person has chosen, because a failover may come before it arrives. */
export const encodeResyncRequest = (id: string, keptNode: string | undefined): string =>
  keptNode === undefined ? id : `${id}${KEEP}${keptNode}`;

export const mayServeResync = (request: string, node: string): boolean =>
  !request.includes(KEEP) || request.endsWith(`${KEEP}${node}`);
