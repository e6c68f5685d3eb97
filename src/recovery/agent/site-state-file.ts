/**
 * Persists a guest's location as last reported by the vault, so that a host that boots without a connection to the
 * vault does not start a guest known to run elsewhere. Only a vault that knows of that start, or an administrator,
 * clears it.
 */
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync, syncPathSync } from "../../platform/linux/atomic-file.ts";
import type { GuestLocation, RecoverySpec } from "../../replication/core/journal/recovery-spec.ts";
import type { Log } from "../../platform/telemetry/log.ts";

type GuestRef = { readonly guest: string; readonly spec: RecoverySpec };
type StoredSite = { readonly version: 1; readonly uid: string; readonly site: GuestLocation };

const pathOf = ({ guest, spec }: GuestRef): string => join(spec.directory, `${guest}.elsewhere.json`);

/** The site is durable on the disk when this returns. A failed write is logged. */
export function saveOtherSite(ref: GuestRef, site: GuestLocation | null, log: Log): void {
  const path = pathOf(ref);
  try {
    if (site === null) {
      rmSync(path, { force: true });
      return;
    }
    const stored: StoredSite = { version: 1, uid: ref.spec.guest.uid, site };
    mkdirSync(ref.spec.directory, { recursive: true, mode: 0o700 });
    replaceFileSync(path, JSON.stringify(stored), { flush: true });
    syncPathSync(ref.spec.directory);
  } catch (error) {
    const message =
      "cannot record that the VM runs at another site, so a power loss would lose this state: free up space there";
    log.error({ error, path }, message);
  }
}

/** Undefined if the vault has reported nothing, or that the guest may run here. */
export function readOtherSite(ref: GuestRef): GuestLocation | undefined {
  try {
    const { version, uid, site } = JSON.parse(readFileSync(pathOf(ref), "utf8")) as StoredSite;
    return (version as number) === 1 && uid === ref.spec.guest.uid ? site : undefined;
  } catch {
    return undefined;
  }
}
