/**
 * Persists a guest's location as last reported by the vault, so that a host that boots without a connection to the
 * vault does not start a guest known to run elsewhere. Only a vault that knows of that start, or an administrator,
 * clears it. The cleared location is retained in a second file, as evidence for a vault that was restored from a backup.
 */
import { existsSync, mkdirSync, readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync, syncPathSync } from "../../platform/linux/atomic-file.ts";
import type { GuestLocation, RecoverySpec, StartRef } from "../../replication/core/journal/recovery-spec.ts";
import type { Log } from "../../platform/telemetry/log.ts";

type GuestRef = { readonly guest: string; readonly spec: RecoverySpec };
type StoredSite = { readonly version: 1; readonly uid: string; readonly site: GuestLocation };

const pathOf = ({ guest, spec }: GuestRef, kind: "elsewhere" | "released"): string =>
  join(spec.directory, `${guest}.${kind}.json`);

/** The site is durable on the disk when this returns. A failed write is logged. */
export function saveOtherSite(ref: GuestRef, site: GuestLocation | null, log: Log): void {
  const path = pathOf(ref, "elsewhere");
  try {
    if (site === null) {
      if (existsSync(path)) {
        renameSync(path, pathOf(ref, "released"));
      }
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
export const readOtherSite = (ref: GuestRef): GuestLocation | undefined => readSite(ref, pathOf(ref, "elsewhere"));

/** The start that the vault has ended last; undefined if there is none, or another is in effect. */
export function readReleasedStart(ref: GuestRef): StartRef | undefined {
  const site = readOtherSite(ref) === undefined ? readSite(ref, pathOf(ref, "released")) : undefined;
  return site && { generation: site.generation, at: site.at };
}

function readSite(ref: GuestRef, path: string): GuestLocation | undefined {
  try {
    const { version, uid, site } = JSON.parse(readFileSync(path, "utf8")) as StoredSite;
    return (version as number) === 1 && uid === ref.spec.guest.uid ? site : undefined;
  } catch {
    return undefined;
  }
}
