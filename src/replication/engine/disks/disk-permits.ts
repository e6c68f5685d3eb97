/** How a resync and a verification ask whether they may overwrite the standby's data (replication/core/overwrite-permit.ts). */
import type { ChangePosition } from "../../core/change-position.ts";
import type { ComparisonReason } from "../../core/comparison-reason.ts";
import type { DisputedRange } from "../../core/dispute.ts";
import type { OverwriteProof, PlaceEvidence } from "../../core/overwrite-permit.ts";
import type { DirtyMap } from "./dirty-map.ts";

export type StandbyDiskRecord = {
  readonly id: string;
  /** The disk's own changes; undefined if they are unknown. */
  readonly changed: DirtyMap | undefined;
  /** Why the disk has to be compared; null if it does not. */
  readonly doubt: ComparisonReason | null;
  /** The offsets of its last writes that it no longer has. */
  readonly missingWrites?: readonly number[] | undefined;
};

/** What a standby's change record contributes to the evidence. */
export type StandbyRecords = {
  readonly positions: readonly ChangePosition[];
  readonly disks: readonly StandbyDiskRecord[];
};

export type DiskPermit = {
  readonly id: string;
  /** Set if every part of the disk may be overwritten. */
  readonly proof: OverwriteProof | undefined;
  /** Decides for the place at `offset`. `record` tells how exactly the VM is known to have written or trimmed it. */
  readonly permit: (offset: number, record: PlaceEvidence["record"]) => OverwriteProof | undefined;
};

/** The permits are in the order of the primary's disks. */
export interface OverwritePermits {
  /** Call it before anything is copied. Throws if the resync must not begin. */
  beginResync(isRequested: boolean): readonly DiskPermit[];
  /** For replicas that are in sync: in a verification, and for the last writes of a VM that has stopped. */
  permitInSync(): readonly DiskPermit[];
  /** Reports the differences that had no permit. The disks in `comparedIds` have no others. */
  report(found: readonly DisputedRange[], comparedIds: readonly string[]): void;
}
