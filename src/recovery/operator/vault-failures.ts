/** Messages for the status about requests to this site's vault that have failed. */
import type { VaultQueryStep } from "../../cluster/core/guest/recovery-types.ts";
import { messageOf } from "../../lib/failure.ts";

export function formatQueryFailure({ tag, guest }: VaultQueryStep, error: unknown): string {
  const detail = messageOf(error);
  return tag === "askVault"
    ? `cannot list the recovery points at this site's vault: ${detail}`
    : `cannot notify the vault that ${guest} runs here from now on. The VM is not started until then, because its source site could ` +
        `run it, too: ${detail}`;
}
