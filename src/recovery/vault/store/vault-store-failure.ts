/** Why a store does not do what it was asked for, each with the sentence that says what to do about it. */
import { Failure } from "../../../lib/failure.ts";

export type VaultStoreFailureDetail = {
  readonly code:
    /** No room for more, and what is kept is locked. What was sent since the last point counts for nothing. */
    | "StoreFull"
    /** The disk or the storage daemon failed. The store is of no more use: close it, and open it anew. */
    | "StoreBroken"
    /** Another process has it open. */
    | "StoreInUse"
    /** The store was written by a newer version of Twinrun, or its files are damaged. */
    | "StoreUnreadable"
    /** The key is missing, wrong, or given for a store that is not encrypted. */
    | "StoreKey"
    /** The configuration asks for what cannot be. */
    | "StoreOptions"
    /** There is no such point or disk. */
    | "NoSuchPoint"
    /** Data of a point does not match its hashes, or cannot be read. The store itself still works. */
    | "PointDamaged"
    /** The range lies past the end of a disk, or is not made of whole sectors. */
    | "BadRange";
};

export class VaultStoreFailure extends Failure<VaultStoreFailureDetail> {
  constructor(code: VaultStoreFailureDetail["code"], message: string, cause?: unknown) {
    super({ code }, message, { cause });
  }
}
