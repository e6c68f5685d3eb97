/** A recovery point as the vault that keeps it knows it. */
import {
  type PointGroup,
  type PointKind,
  type PointSummary,
} from "../../../replication/core/journal/recovery-order.ts";
import { encodeDamageNotice } from "../../core/wire/damage-notice.ts";

export type StoredDisk = { readonly id: string; readonly bytes: number };

/** What a courier says about the point that its data makes up; see `pointEnd`. */
export type NewPoint = {
  /** A random id by which both ends know the point. */
  readonly id: string;
  /** The instant that it shows, by the source's clock; milliseconds since 1970. */
  readonly atMs: number;
  readonly epoch: number;
  readonly kind: PointKind;
  readonly group?: PointGroup | undefined;
  /** What came over the line for it. */
  readonly bytes: number;
};

export type StoredPoint = PointSummary & {
  readonly id: string;
  readonly epoch: number;
  /** When it was whole and durable, by the vault's clock; ISO 8601. */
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
    ...(group === undefined ? {} : { group }),
    ...(lockedUntil === undefined ? {} : { lockedUntil }),
    ...(test === undefined ? {} : { test }),
    ...(damage === undefined ? {} : { test: encodeDamageNotice(damage.at, damage.problem) }),
  };
}
