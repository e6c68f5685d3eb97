/** Translation of errors from the file system and the storage daemon into a VaultStoreFailure. */
import { NbdFailure } from "../../../platform/qemu/nbd-client.ts";
import { QmpFailure } from "../../../platform/qemu/qmp-failure.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

const NO_SPACE = 28;

export function rethrow(error: unknown): never {
  throw toStoreFailure(error);
}

/** Turns errors of the disk or the daemon into a VaultStoreFailure. Bugs pass through. */
export function toStoreFailure(error: unknown): unknown {
  const errorCode = (error as NodeJS.ErrnoException).code;
  if (errorCode === "ENOSPC" || (error instanceof NbdFailure && error.detail.errno === NO_SPACE)) {
    return new VaultStoreFailure(
      "StoreFull",
      "the vault's volume is full; enlarge it, or keep points for a shorter time",
      error,
    );
  }
  if (error instanceof NbdFailure || error instanceof QmpFailure || errorCode !== undefined) {
    const problem = `the store failed: ${(error as Error).message}`;
    return new VaultStoreFailure("StoreBroken", `${problem}; check its volume, then open the store again`, error);
  }
  return error;
}

/** Explains why QEMU has refused to open a layer. */
export function toLayerOpenFailure(file: string, description: string, cause: Error): VaultStoreFailure {
  if (/password|key-secret|secret/i.test(description)) {
    return new VaultStoreFailure(
      "StoreKey",
      "the key file is not the one that this store was created with",
      cause,
    ).withSubcode("WrongKey");
  }
  if (/failed to get .*lock/i.test(description)) {
    const remedy = "stop the vault or the VM that uses it";
    return new VaultStoreFailure("StoreInUse", `layers/${file} is open in another process; ${remedy}`, cause);
  }
  const remedy = "restore it from a backup of the store, or move the store's directory away";
  return new VaultStoreFailure("StoreUnreadable", `layers/${file} cannot be opened: ${description}; ${remedy}`, cause);
}
