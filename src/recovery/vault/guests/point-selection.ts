/** Point selection for the vault's subcommands. Pure. */
import { listUpTo } from "../../../lib/past-time.ts";
import type { StoredPoint } from "../store/stored-point.ts";
import { VaultRefusal } from "./vault-refusal.ts";

/** Without a number or a time, selects the newest intact point. */
export type PointSelector = {
  readonly number?: number | undefined;
  /** Chooses the newest point at or before this time; milliseconds since 1970. */
  readonly atMs?: number | undefined;
  /** Damaged points are neither skipped nor refused. */
  readonly allowsDamage?: boolean | undefined;
};

type Guest = { readonly name: string; readonly points: readonly StoredPoint[] };

export const isExplicitSelector = ({ number, atMs }: PointSelector): boolean =>
  number !== undefined || atMs !== undefined;

/** Throws a {@link VaultRefusal}. `warn` is called if damaged points are skipped, or one is selected. */
export function selectPoint(guest: Guest, selector: PointSelector, warn: (line: string) => void): StoredPoint {
  const candidates = listCandidates(guest, selector);
  const point = candidates.find(({ damage }) => damage === undefined || selector.allowsDamage === true);
  if (point === undefined) {
    throw refuseDamaged(
      guest.name,
      candidates[0],
      "choose an intact point, restore an S3 copy, or add --allow-damaged",
    );
  }
  const skipped = candidates.slice(0, candidates.indexOf(point)).map(({ number }) => number);
  if (skipped.length > 0) {
    warn(
      `warning: using point ${point.number} of ${guest.name}, because newer points are damaged: ${skipped.join(", ")}`,
    );
  }
  if (point.damage !== undefined) {
    warn(`warning: ${formatPointDamage(guest.name, point)}`);
  }
  return point;
}

export const formatPointDamage = (name: string, { number, damage }: StoredPoint): string =>
  `point ${number} of ${name} is damaged (${damage?.problem ?? ""})`;

/** The wire has no code for damage. Readers treat NotFound as final. */
const refuseDamaged = (name: string, point: StoredPoint, fix: string): VaultRefusal =>
  new VaultRefusal("NotFound", `${formatPointDamage(name, point)}: ${fix}`).withSubcode("PointDamaged");

/** Throws if the point with this number is marked as damaged. */
export function assertIntact({ name, points }: Guest, number: number | undefined, fix: string): void {
  const point = points.find((each) => each.number === number);
  if (point?.damage !== undefined) {
    throw refuseDamaged(name, point, fix);
  }
}

function listCandidates(
  { name, points }: Guest,
  { number, atMs = Infinity }: PointSelector,
): readonly [StoredPoint, ...StoredPoint[]] {
  const oldest = points.at(-1);
  if (oldest === undefined) {
    throw new VaultRefusal("NotFound", `${name} has no recovery point yet`);
  }
  const [first, ...others] =
    number === undefined ? listUpTo(points, atMs) : points.filter((each) => each.number === number);
  if (first === undefined) {
    const detail =
      number === undefined
        ? `of that time or before; the oldest is of ${oldest.at}`
        : `${number}; \`twinrun vault points ${name}\` lists all`;
    throw new VaultRefusal("NotFound", `${name} has no point ${detail}`);
  }
  return [first, ...others];
}
