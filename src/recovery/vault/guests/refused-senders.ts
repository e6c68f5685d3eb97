/** Recent refusals of a guest's points, for `vault status`. Couriers retry within a minute, so nothing is stored. */
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { isStartUnconfirmed } from "./guest-record.ts";
import type { VaultGuest } from "./vault-guest.ts";
import type { VaultRefusal } from "./vault-refusal.ts";

export type RefusedSender = { readonly site: string; readonly uid: string; readonly name: string };
type Entry = RefusedSender & {
  readonly message: string;
  readonly atMs: number;
  readonly newestPoint: string | undefined;
};

const RETENTION_MS = 10 * 60_000;

export class RefusedSenders {
  readonly #find: (sender: RefusedSender) => VaultGuest | undefined;
  readonly #entries = new Map<VaultGuest | string, Entry>();

  constructor(find: (sender: RefusedSender) => VaultGuest | undefined) {
    this.#find = find;
  }

  add(sender: RefusedSender, { detail, message }: VaultRefusal): void {
    if (detail.code === "StaleTerm") {
      return; // Normal after a failover.
    }
    const guest = this.#find(sender);
    if (guest !== undefined && isStartUnconfirmed(guest.record)) {
      return; // `status` reports this by itself, until it is resolved.
    }
    // All unknown guests of a site share one entry, so a site cannot fill the map.
    this.#entries.set(guest ?? sender.site, {
      ...sender,
      message,
      atMs: monotonicMs(),
      newestPoint: guest?.points[0]?.id,
    });
  }

  /** The recent refusals that no point has followed. */
  list(): readonly Entry[] {
    return [...this.#entries.values()].filter(
      (entry) => monotonicMs() - entry.atMs < RETENTION_MS && this.#find(entry)?.points[0]?.id === entry.newestPoint,
    );
  }
}
