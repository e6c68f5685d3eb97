/**
 * Summary of a guest for readers. Pure.
 *
 * Disks, machine and manifest come from the points. Later announcements of a source belong to no point, and are not trusted.
 */
import { guestAt, type GuestRecord, machineAt } from "./guest-record.ts";
import { type StoredPoint, summaryOf } from "../store/stored-point.ts";
import type { PointHardware, StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";

type Guest = { readonly record: GuestRecord; readonly points: readonly StoredPoint[] };

/**
 * Describes a guest with at most `pointsMax` points. `isDetailed` adds the manifest and the hardware of earlier points.
 */
export function summarizeStoredGuest({ record, points }: Guest, pointsMax: number, isDetailed: boolean): StoredGuest {
  const listed = choosePoints({ record, points }, pointsMax);
  const [newest] = points;
  const { uid, name, machine, manifest } = newest === undefined ? record.guest : guestAt(record, newest.number);
  const { disks } = newest ?? record;
  const earlier = isDetailed ? listEarlierHardware(listed.map((point) => hardwareAt(record, point))) : [];
  return {
    guest: { uid, name, machine, ...(isDetailed && manifest !== undefined ? { manifest } : {}) },
    site: record.site,
    disks,
    generation: record.generation,
    points: listed.map(summaryOf),
    ...(earlier.length === 0 ? {} : { earlier }),
  };
}

/** The newest point, that of a failback, the newest intact one and the locked ones come first, so that no flood hides them. */
function choosePoints({ record, points }: Guest, pointsMax: number): readonly StoredPoint[] {
  const offered = points.filter(({ number }) => number === record.start?.returning?.number);
  const locked = points.filter(({ lockedUntil }) => lockedUntil !== undefined);
  const intact = points.filter(({ damage }) => damage === undefined).slice(0, 1);
  const chosen = [...new Set([...points.slice(0, 1), ...offered, ...intact, ...locked, ...points])].slice(0, pointsMax);
  return chosen.toSorted((a, b) => b.number - a.number);
}

/**
 * Shortens a long history for a site's status: half of the list are the newest points, and the others reach back evenly to the
 * oldest. The newest frozen point is always there, because the courier schedules the next freeze by it.
 */
export function samplePoints(points: readonly StoredPoint[], pointsMax: number): readonly StoredPoint[] {
  const frozen = points.find(({ kind }) => kind === "Application");
  const older = points.filter((point, index) => index >= pointsMax / 2 && point !== frozen);
  const slots = pointsMax - (points.length - older.length);
  const slotOf = (index: number): number => Math.floor((index * slots) / older.length);
  const omitted = new Set(older.filter((_, index) => slotOf(index) === slotOf(index + 1)));
  return points.filter((point) => !omitted.has(point));
}

const hardwareAt = (record: GuestRecord, { number, disks }: StoredPoint): PointHardware => ({
  untilPoint: number,
  disks,
  machine: machineAt(record, number),
});

/** Returns the hardware descriptions that differ from that of the next newer point. */
function listEarlierHardware(all: readonly PointHardware[]): readonly PointHardware[] {
  const texts = all.map(({ disks, machine }) => JSON.stringify([disks, machine]));
  return all.filter((_, index) => index > 0 && texts[index] !== texts[index - 1]);
}
