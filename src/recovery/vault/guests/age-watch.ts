/**
 * RPO monitor: logs when a guest's latest point is older than its RPO, which a dead source cannot report itself. The
 * seconds in violation are stored for reports; unmonitored time is a gap there.
 */
import { type VaultConfig } from "../../api/vault-config.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { writeAge } from "../../../lib/age.ts";
import { configOf, objectiveSecondsOf } from "./machine-plan.ts";
import { type VaultGuest } from "./vault-guest.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type Freshness = "Fresh" | "Late" | "NotWatched";

const LOOK_EVERY_MS = 5_000;
/** A longer gap between two checks, as after a suspend, counts as unmonitored. */
const PAUSE_MS_MAX = 60_000;
const REPEAT_MS = 3_600_000;
const SAVE_EVERY_MS = 300_000;
const SKEW_MS_MAX = 5_000;

/** A guest that was failed over has no source whose points could be late. */
export function judgeFreshness(config: VaultConfig, guest: VaultGuest, nowMs: number): Freshness {
  if (configOf(config, guest)?.isWatched === false || guest.record.start !== null) {
    return "NotWatched";
  }
  return guest.ageMs(nowMs) > objectiveSecondsOf(config, guest) * 1_000 ? "Late" : "Fresh";
}

export class AgeWatch {
  readonly #config: () => VaultConfig;
  readonly #listGuests: () => readonly VaultGuest[];
  readonly #log: Log;
  readonly #timer: NodeJS.Timeout;
  /** When each late guest was last logged. */
  readonly #lateGuests = new Map<VaultGuest, number>();
  readonly #skewedGuests = new Set<VaultGuest>();
  #lookedAtMs = monotonicMs();
  #savedAtMs = monotonicMs();

  constructor(config: () => VaultConfig, listGuests: () => readonly VaultGuest[], log: Log) {
    this.#config = config;
    this.#listGuests = listGuests;
    this.#log = log;
    this.#timer = setInterval(() => {
      this.look();
    }, LOOK_EVERY_MS);
  }

  close(): void {
    clearInterval(this.#timer);
    this.look();
  }

  look(): void {
    const nowMs = Date.now();
    const uptimeMs = monotonicMs();
    const sinceMs = uptimeMs - this.#lookedAtMs;
    this.#lookedAtMs = uptimeMs;
    for (const guest of this.#listGuests()) {
      const freshness = judgeFreshness(this.#config(), guest, nowMs);
      if (freshness !== "NotWatched" && sinceMs <= PAUSE_MS_MAX) {
        guest.history.noteAge({
          nowMs,
          sinceSeconds: sinceMs / 1_000,
          ageSeconds: guest.ageMs(nowMs) / 1_000,
          objectiveSeconds: objectiveSecondsOf(this.#config(), guest),
        });
      }
      this.#tell(guest, freshness, nowMs);
      this.#tellSkew(guest);
    }
    if (uptimeMs - this.#savedAtMs > SAVE_EVERY_MS) {
      this.#savedAtMs = uptimeMs;
      void this.#save();
    }
  }

  #tell(guest: VaultGuest, freshness: Freshness, nowMs: number): void {
    const toldAtMs = this.#lateGuests.get(guest);
    if (freshness !== "Late") {
      if (toldAtMs !== undefined) {
        this.#lateGuests.delete(guest);
        guest.log.info({}, "the latest recovery point is within the RPO again");
      }
      return;
    }
    if (toldAtMs !== undefined && elapsedSince(toldAtMs, nowMs) < REPEAT_MS) {
      return;
    }
    this.#lateGuests.set(guest, nowMs);
    const { heardAt } = guest.record;
    const objectiveSeconds = objectiveSecondsOf(this.#config(), guest);
    const source = guest.isConnected
      ? "its source is connected; check its status there"
      : `its source is not connected`;
    const ageSeconds = Math.round(guest.ageMs(nowMs) / 1_000);
    const says = `no recovery point for ${writeAge(ageSeconds * 1_000)}, and the RPO is ${writeAge(objectiveSeconds * 1_000)}: ${source}`;
    guest.log.warn({ ageSeconds, objectiveSeconds, heardAt }, says);
  }

  #tellSkew(guest: VaultGuest): void {
    const { sourceAheadMs } = guest.record;
    const isSkewed = Math.abs(sourceAheadMs) > SKEW_MS_MAX;
    if (isSkewed && !this.#skewedGuests.has(guest)) {
      const says = `the clock of its source is ${writeAge(Math.abs(sourceAheadMs))} ${sourceAheadMs > 0 ? "ahead" : "behind"}: synchronize both clocks with NTP`;
      guest.log.warn({ sourceAheadMs }, says);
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
