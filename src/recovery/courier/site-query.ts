/** Queries a guest's vault for its location. The query is read-only, and does not displace a connected courier. */
import { isFailbackSpec } from "../../api/failback-policy.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { VaultReader, VaultReadFailure } from "../client/vault-reader.ts";
import type {
  GuestLocation,
  RecoverySpec,
  StartRef,
  Supersession,
} from "../../replication/core/journal/recovery-spec.ts";

export type SiteQuery = {
  readonly spec: RecoverySpec;
  /** Whether this host can perform a failback. */
  readonly canFailBack: boolean;
  readonly timeoutMs: number;
  /** Why the VM is stopped here, if it is. */
  readonly superseded?: Supersession | undefined;
  /** Otherwise, the last start from which the vault has released it. */
  readonly released?: StartRef | undefined;
};

/** Explains the result "forgotten". */
export const explainForgotten = ({ by, at }: Supersession): string =>
  `the vault has no record that ${by} started this VM at another site at ${at}, so it stays stopped here; ` +
  "if it runs nowhere else, release it: annotate it with twinrun.dev/return=abandon and remove spec.disasterRecovery " +
  "(on plain hosts, remove recovery in both assignments), and add it again once the VM runs";

/**
 * Null: no other site runs it. "forgotten": the vault does not know of `superseded`, so it cannot know where the VM runs.
 * Rejects when the vault does not answer within the time.
 */
export async function queryOtherSite({
  spec,
  canFailBack,
  timeoutMs,
  superseded,
  released,
}: SiteQuery): Promise<GuestLocation | null | "forgotten"> {
  const { vault: target, tls, guest } = spec;
  const signal = AbortSignal.timeout(timeoutMs);
  const credentials = await TlsCredentials.open(tls);
  try {
    const vault = await VaultReader.open({ target, credentials, signal, idleTimeoutMs: timeoutMs });
    const disconnect = (): void => vault.close();
    signal.addEventListener("abort", disconnect);
    try {
      return await vault.findOtherSite(guest.uid, canFailBack, superseded, released);
    } finally {
      signal.removeEventListener("abort", disconnect);
      vault.close();
    }
  } catch (error) {
    // A vault accepts a failback before it is ordered. If it has lost that record, the source site may be running the guest.
    if (error instanceof VaultReadFailure && error.detail.code === "NotFound" && !isFailbackSpec(spec)) {
      return superseded === undefined ? null : "forgotten";
    }
    throw error;
  } finally {
    credentials.close();
  }
}
