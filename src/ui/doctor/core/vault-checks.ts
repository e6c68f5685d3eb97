/** Doctor's checks of the chart's vault: its memory, and failovers that await confirmation after a restore. */
import type { Known } from "../../../lib/known.ts";
import { findVaultMemoryRemedy, formatVaultMemory, type VaultMemory } from "../../../recovery/api/vault-memory.ts";
import { failure, type Finding, ok, unknownFinding, warning } from "./findings.ts";

export type VaultStatusFacts = {
  readonly memory: VaultMemory;
  readonly guests: readonly { readonly guest: string; readonly isUnconfirmed?: boolean | undefined }[];
};

export function checkVaultStatus(status: Known<VaultStatusFacts>): readonly Finding[] {
  if (status.tag !== "known") {
    return [unknownFinding("VaultMemory", status, "the vault's status")];
  }
  const { memory, guests } = status.value;
  const [usage, remedy] = [formatVaultMemory(memory), findVaultMemoryRemedy(memory)];
  const names = guests.filter(({ isUnconfirmed }) => isUnconfirmed === true).map(({ guest }) => guest);
  const unconfirmed = failure(
    "VaultFailovers",
    `the vault may have been restored, and does not enforce the failover of ${names.join(", ")}`,
    "kubectl twinrun vault status shows how to confirm or end each one",
  );
  return [
    remedy === undefined ? ok("VaultMemory", usage) : warning("VaultMemory", usage, remedy),
    ...(names.length === 0 ? [] : [unconfirmed]),
  ];
}
