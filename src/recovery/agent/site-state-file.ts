/**
 * Persists a guest's location as last reported by the vault, so that a host that boots without a connection to the
 * vault does not start a guest known to run elsewhere. Only a vault that knows of that start, or an administrator,
 * clears it.
 */
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync, syncPathSync } from "../../platform/linux/atomic-file.ts";
import { type Whereabouts, type RecoveryOrder } from "../../replication/core/journal/recovery-order.ts";
import { type Log } from "../../platform/telemetry/log.ts";

type Place = { readonly guest: string; readonly order: RecoveryOrder };
type Kept = { readonly version: 1; readonly uid: string; readonly site: Whereabouts };

const pathOf = ({ guest, order }: Place): string => join(order.directory, `${guest}.elsewhere.json`);

/** The site is durable on the disk when this returns. A failed write is logged. */
export function keepOtherSite(place: Place, site: Whereabouts | null, log: Log): void {
  const path = pathOf(place);
  try {
    if (site === null) {
      rmSync(path, { force: true });
      return;
    }
    const kept: Kept = { version: 1, uid: place.order.guest.uid, site };
    mkdirSync(place.order.directory, { recursive: true, mode: 0o700 });
    replaceFileSync(path, JSON.stringify(kept), { flush: true });
    syncPathSync(place.order.directory);
  } catch (error) {
    const says =
      "cannot record that the VM runs at another site, so a power loss would lose this state: free up space there";
    log.error({ error, path }, says);
  }
}

/** Undefined if the vault has reported nothing, or that the guest may run here. */
export function readOtherSite(place: Place): Whereabouts | undefined {
  try {
    const { version, uid, site } = JSON.parse(readFileSync(pathOf(place), "utf8")) as Kept;
    return (version as number) === 1 && uid === place.order.guest.uid ? site : undefined;
  } catch {
    return undefined;
  }
}
