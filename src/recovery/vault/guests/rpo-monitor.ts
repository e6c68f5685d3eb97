/**
 * RPO monitor: logs when a guest's latest point is older than its RPO, which a dead source cannot report itself. The
 * seconds in violation are stored for reports; unmonitored time is a gap there.
 */
import type { VaultConfig } from "../../api/vault-config.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { formatAge } from "../../../lib/age.ts";
import { configOf, effectiveRpoSeconds } from "./machine-plan.ts";
import { isStoppedAsPlanned } from "./planned-stop.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type Freshness = "Fresh" | "Late" | "NotWatched";

const POLL_INTERVAL_MS = 5_000;
/** A longer gap between two checks, as after a suspend, counts as unmonitored. */
const GAP_MS_MAX = 60_000;
const REPEAT_MS = 3_600_000;
const SAVE_INTERVAL_MS = 300_000;
const SKEW_MS_MAX = 5_000;

/** A guest that was failed over has no source whose points could be late. */
export function evaluatePointFreshness(config: VaultConfig, guest: VaultGuest, nowMs: number): Freshness {
  if (configOf(config, guest)?.isWatched === false || guest.record.start !== null || isStoppedAsPlanned(guest)) {
    return "NotWatched";
  }
  return guest.ageMs(nowMs) > effectiveRpoSeconds(config, guest) * 1_000 ? "Late" : "Fresh";
}

export class VaultRpoMonitor {
  readonly #config: () => VaultConfig;
  readonly #listGuests: () => readonly VaultGuest[];
  readonly #log: Log;
  readonly #timer: NodeJS.Timeout;
  /** When each late guest was last logged. */
  readonly #lateGuests = new Map<VaultGuest, number>();
  readonly #skewedGuests = new Set<VaultGuest>();
  #checkedAtMs = monotonicMs();
  #savedAtMs = monotonicMs();

  constructor(config: () => VaultConfig, listGuests: () => readonly VaultGuest[], log: Log) {
    this.#config = config;
    this.#listGuests = listGuests;
    this.#log = log;
    this.#timer = setInterval(() => this.check(), POLL_INTERVAL_MS);
  }

  close(): void {
    clearInterval(this.#timer);
    this.check();
  }

  check(): void {
    const nowMs = Date.now();
    const uptimeMs = monotonicMs();
    const sinceMs = uptimeMs - this.#checkedAtMs;
    this.#checkedAtMs = uptimeMs;
    for (const guest of this.#listGuests()) {
      const freshness = evaluatePointFreshness(this.#config(), guest, nowMs);
      if (freshness !== "NotWatched" && sinceMs <= GAP_MS_MAX) {
        guest.history.recordAge({
          nowMs,
          sinceSeconds: sinceMs / 1_000,
          ageSeconds: guest.ageMs(nowMs) / 1_000,
          objectiveSeconds: effectiveRpoSeconds(this.#config(), guest),
        });
      }
      this.#logFreshness(guest, freshness, nowMs);
      this.#logSkew(guest);
    }
    if (uptimeMs - this.#savedAtMs > SAVE_INTERVAL_MS) {
      this.#savedAtMs = uptimeMs;
      void this.#save();
    }
  }

  #logFreshness(guest: VaultGuest, freshness: Freshness, nowMs: number): void {
    const loggedAtMs = this.#lateGuests.get(guest);
    if (freshness !== "Late") {
      if (loggedAtMs !== undefined) {
        this.#lateGuests.delete(guest);
        guest.log.info({}, "the latest recovery point is within the RPO again");
      }
      return;
    }
    if (loggedAtMs !== undefined && elapsedSince(loggedAtMs, nowMs) < REPEAT_MS) {
      return;
    }
    this.#lateGuests.set(guest, nowMs);
    const { heardAt } = guest.record;
    const objectiveSeconds = effectiveRpoSeconds(this.#config(), guest);
    const source = guest.isConnected
      ? "its source is connected; check its status there"
      : `its source is not connected`;
    const ageSeconds = Math.round(guest.ageMs(nowMs) / 1_000);
    const message = `no recovery point for ${formatAge(ageSeconds * 1_000)}, and the RPO is ${formatAge(objectiveSeconds * 1_000)}: ${source}`;
    guest.log.warn({ ageSeconds, objectiveSeconds, heardAt }, message);
  }

  #logSkew(guest: VaultGuest): void {
    const { sourceAheadMs } = guest.record;
    const isSkewed = Math.abs(sourceAheadMs) > SKEW_MS_MAX;
    if (isSkewed && !this.#skewedGuests.has(guest)) {
      const message = `the clock of its source is ${formatAge(Math.abs(sourceAheadMs))} ${sourceAheadMs > 0 ? "ahead" : "behind"}: synchronize both clocks with NTP`;
      guest.log.warn({ sourceAheadMs }, message);
      this.#skewedGuests.add(guest);
    } else if (!isSkewed) {
      this.#skewedGuests.delete(guest);
    }
  }

  async #save(): Promise<void> {
    for (const guest of this.#listGuests()) {
      await guest.history.save().catch((error: unknown) => {
        this.#log.error({ error }, "cannot save the RPO history");
      });
    }
  }
}
