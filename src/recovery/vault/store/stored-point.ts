/** A recovery point as stored in a vault. */
import type { PointGroup, PointKind, PointSummary } from "../../../replication/core/journal/recovery-spec.ts";
import { encodeDamageMarker } from "../../core/wire/damage-marker.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

export type StoredDisk = { readonly id: string; readonly bytes: number };

/** A courier's metadata for a new point; see `pointEnd`. */
export type NewPoint = {
  /** A random id by which both ends know the point. */
  readonly id: string;
  /** The instant that it shows, by the source's clock; milliseconds since 1970. */
  readonly atMs: number;
  readonly epoch: number;
  readonly kind: PointKind;
  readonly group?: PointGroup | undefined;
  /** The transfer size. */
  readonly bytes: number;
};

export type StoredPoint = PointSummary & {
  readonly id: string;
  readonly epoch: number;
  /** The commit time, by the vault's clock; ISO 8601. */
  readonly keptAt: string;
  /** The disks as they were at this point: a disk may have been enlarged, added or removed since. */
  readonly disks: readonly StoredDisk[];
  /** The chain of layers of each disk. */
  readonly chains?: readonly number[] | undefined;
  /** Set in `VaultGuest.points` if the point is known to be damaged; a store does not set it. */
  readonly damage?: { readonly at: string; readonly problem: string } | undefined;
};

export type PointTest = NonNullable<PointSummary["test"]>;

/** The fields of a point that are sent to couriers and readers. */
export function summaryOf({ number, at, kind, group, bytes, lockedUntil, test, damage }: StoredPoint): PointSummary {
  return {
    number,
    at,
    kind,
    bytes,
    ...omitUndefined({ group, lockedUntil, test }),
    ...(damage === undefined ? {} : { test: encodeDamageMarker(damage.at, damage.problem) }),
  };
}
