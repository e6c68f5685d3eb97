/** Maps the damage marks in a guest's record to the affected points. Pure. */
import type { StoredPoint } from "../store/stored-point.ts";
import type { DamageMark, GuestRecord } from "./guest-record.ts";
import { showsDamage } from "../store/verification.ts";

/** Also marks points that were stored after the damage was found, since they read the same layers. */
export function markDamaged({ damage = [], verified }: GuestRecord, point: StoredPoint): StoredPoint {
  const mark = damage.find((each) => showsDamage(each, point));
  if (mark !== undefined) {
    return { ...point, damage: { at: mark.at, problem: mark.problem } };
  }
  // Earlier releases stored only the numbers.
  return verified?.badPoints.includes(point.number) === true
    ? { ...point, damage: { at: verified.at, problem: "found by the last verification" } }
    : point;
}

/**
 * The marks that a verification of `points` cannot disprove. Once damaged data was merged or copied into another point, that point's
 * hashes may be those of the damaged data.
 */
export const listLastingMarks = (marks: readonly DamageMark[], points: readonly StoredPoint[]): readonly DamageMark[] =>
  marks.filter(
    ({ chain, fromPoint, isCopied = false }) =>
      points.some(({ chains = [] }) => chains.includes(chain)) &&
      (isCopied || !points.some(({ number }) => number === fromPoint)),
  );
