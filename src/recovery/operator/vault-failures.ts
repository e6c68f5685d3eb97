/** Messages for the status about requests to this site's vault that have failed. */
import type { VaultQueryStep } from "../../cluster/core/guest/recovery-types.ts";
import { messageOf } from "../../lib/failure.ts";
import { VaultReadFailure } from "../client/vault-reader.ts";

/** A vault that does not support failback from a cluster closes the connection without an error. */
export function formatFailbackFailure(error: unknown, wasConnected: boolean): string {
  const wasDisconnected = wasConnected && !(error instanceof VaultReadFailure);
  return `${messageOf(error)}${wasDisconnected ? " (if the vault is of an earlier release, upgrade it)" : ""}`;
}

export function formatQueryFailure({ tag, guest }: VaultQueryStep, error: unknown): string {
  const detail = messageOf(error);
  return tag === "askVault"
    ? `cannot list the recovery points at this site's vault: ${detail}`
    : `cannot notify the vault that ${guest} runs here from now on. The VM is not started until then, because its source site could ` +
        `run it, too: ${detail}`;
}
