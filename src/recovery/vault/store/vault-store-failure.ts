/** Errors of a store. Each message includes the remedy. */
import { Failure } from "../../../lib/failure.ts";

export type VaultStoreFailureDetail = {
  readonly code:
    /** The volume is full and the stored points are locked. The data since the last point must be sent again. */
    | "StoreFull"
    /** The disk or the storage daemon failed. Close the store and reopen it. */
    | "StoreBroken"
    /** Another process has it open. */
    | "StoreInUse"
    /** The store was written by a newer version of Twinrun, or its files are damaged. */
    | "StoreUnreadable"
    /** The key is missing, wrong, or given for a store that is not encrypted. */
    | "StoreKey"
    /** The configuration is invalid. */
    | "StoreOptions"
    /** There is no such point or disk. */
    | "NoSuchPoint"
    /** Data of a point does not match its hashes, or cannot be read. The store itself still works. */
    | "PointDamaged"
    /** The range lies past the end of a disk, or is not sector-aligned. */
    | "BadRange";
};

export class VaultStoreFailure extends Failure<VaultStoreFailureDetail> {
  constructor(code: VaultStoreFailureDetail["code"], message: string, cause?: unknown) {
    super({ code }, message, { cause });
  }
}
