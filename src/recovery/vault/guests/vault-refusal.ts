/** Refusal of a request from a peer or the CLI, with its code in the wire protocol. */
import { Failure } from "../../../lib/failure.ts";
import type { VaultRefusalCode } from "../../core/wire/vault-wire.ts";
import { MachineFailure } from "../machine/machine-arguments.ts";
import { VaultStoreFailure, type VaultStoreFailureDetail } from "../store/vault-store-failure.ts";
import { SandboxFailure } from "../machine/qemu-sandbox.ts";
import { FirmwareImageFailure } from "../../../lib/firmware-image.ts";

export class VaultRefusal extends Failure<{ readonly code: VaultRefusalCode }> {
  constructor(code: VaultRefusalCode, message: string, cause?: unknown) {
    super({ code }, message, { cause });
  }
}

const STORE_CODES: Readonly<Record<VaultStoreFailureDetail["code"], VaultRefusalCode>> = {
  StoreFull: "StorageFull",
  StoreBroken: "StorageFailed",
  StoreInUse: "StorageFailed",
  StoreUnreadable: "StorageFailed",
  StoreKey: "StorageFailed",
  StoreOptions: "BadRequest",
  NoSuchPoint: "NotFound",
  PointDamaged: "NotFound",
  BadRange: "BadRequest",
};

/** Returns undefined for an error that is a bug. */
export function toRefusal(error: unknown): VaultRefusal | undefined {
  if (error instanceof VaultRefusal) {
    return error;
  }
  if (error instanceof VaultStoreFailure) {
    return new VaultRefusal(STORE_CODES[error.detail.code], error.message, error);
  }
  if (error instanceof MachineFailure || error instanceof FirmwareImageFailure) {
    return new VaultRefusal("BadRequest", error.message, error);
  }
  if (error instanceof SandboxFailure) {
    return new VaultRefusal("NotAllowed", error.message, error);
  }
  const { syscall, message } = error as Partial<NodeJS.ErrnoException>;
  return syscall === undefined
    ? undefined
    : new VaultRefusal(
        "StorageFailed",
        `the vault cannot write or read its files (${message ?? ""}): check its disk`,
        error,
      );
}
