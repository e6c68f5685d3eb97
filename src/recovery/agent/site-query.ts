/** Asks a guest's vault whether another site runs the guest by now. That changes nothing there, and takes no courier's place. */
import { isOrderOfReturn } from "../../api/recovery-return.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { VaultReader, VaultReadFailure } from "../client/vault-reader.ts";
import { type Whereabouts, type RecoveryOrder } from "../../replication/core/journal/recovery-order.ts";

export type SiteQuery = {
  readonly order: RecoveryOrder;
  /** This host can bring the guest's disks to a point of the vault. */
  readonly takesBack: boolean;
  readonly timeoutMs: number;
};

/** Null: no other site runs it. Rejects when the vault does not say so within the time. */
export async function askForOtherSite({ order, takesBack, timeoutMs }: SiteQuery): Promise<Whereabouts | null> {
  const { vault: target, tls, guest } = order;
  const signal = AbortSignal.timeout(timeoutMs);
  const credentials = await TlsCredentials.open(tls);
  try {
    const vault = await VaultReader.open({ target, credentials, signal, silenceMs: timeoutMs });
    const leave = (): void => {
      vault.close();
    };
    signal.addEventListener("abort", leave);
    try {
      return await vault.findOtherSite(guest.uid, takesBack);
    } finally {
      signal.removeEventListener("abort", leave);
      vault.close();
    }
  } catch (error) {
    // A vault has agreed to a return before its order is given. If it has forgotten that, the former site may have the guest.
    if (error instanceof VaultReadFailure && error.detail.code === "NotFound" && !isOrderOfReturn(order)) {
      return null; // The vault has never heard of it.
    }
    throw error;
  } finally {
    credentials.close();
  }
}
