/**
 * Scrubber: reads points to find damage on the vault's disk, on a schedule or on request, one guest at a time. Every
 * new point would inherit damage of the latest one, so in that case a full copy is requested.
 */
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { VaultConfig } from "../../api/vault-config.ts";
import type { VerifyProgress, VerifyResult } from "../store/verification.ts";
import { isTestDue } from "./test-plan.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { listLastingMarks } from "./point-damage.ts";

const POLL_INTERVAL_MS = 60_000;

export class PointScrubber {
  readonly #config: () => VaultConfig;
  readonly #listGuests: () => readonly VaultGuest[];
  readonly #shutdown = new AbortController();
  readonly #timer: NodeJS.Timeout;
  /** When the schedule last chose a guest, so that one whose store cannot be read does not keep the others waiting. */
  readonly #chosenAtMs = new Map<VaultGuest, number>();
  readonly #queue = new SerialQueue();

  constructor(config: () => VaultConfig, listGuests: () => readonly VaultGuest[]) {
    this.#config = config;
    this.#listGuests = listGuests;
    this.#timer = setInterval(() => void this.verifyDue(), POLL_INTERVAL_MS);
  }

  verify(guest: VaultGuest, onProgress: (progress: VerifyProgress) => void): Promise<VerifyResult> {
    return this.#queue.run(() => this.#verify(guest, onProgress));
  }

  /** Verifies all guests that are due. */
  async verifyDue(): Promise<void> {
    const due = this.#listGuests().filter((guest) => this.#isDue(guest));
    await Promise.all(
      due.map(async (guest) => {
        this.#chosenAtMs.set(guest, Date.now());
        await this.verify(guest, () => undefined).catch((error: unknown) => {
          guest.log.error({ error }, "the scheduled verification of its points was aborted");
        });
      }),
    );
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    this.#shutdown.abort(new Error("the vault is shutting down"));
    await this.#queue.settled;
  }

  #isDue(guest: VaultGuest): boolean {
    const { verify, timeZone } = this.#config();
    const { verified, firstHeardAt } = guest.record;
    const isDueAfter = (lastTestMs: number | undefined, everyDays: number): boolean =>
      isTestDue({ ...verify, everyDays, timeZone }, { lastTestMs, firstSeenMs: Date.parse(firstHeardAt) }, Date.now());
    return (
      guest.points.length > 0 &&
      isDueAfter(verified && Date.parse(verified.at), verify.everyDays) &&
      isDueAfter(this.#chosenAtMs.get(guest), 1)
    );
  }

  async #verify(guest: VaultGuest, onProgress: (progress: VerifyProgress) => void): Promise<VerifyResult> {
    const { signal } = this.#shutdown;
    signal.throwIfAborted();
    const at = new Date().toISOString();
    return guest.store.use(async (store) => {
      const { damage: before = [] } = guest.record;
      const result = await store.verify((progress) => {
        signal.throwIfAborted();
        onProgress(progress);
      });
      const lasting = listLastingMarks(before, store.points);
      const marks = result.damage.map((damage) => ({ ...damage, at }));
      await guest.addDamage(
        marks,
        store,
        before.filter((mark) => !lasting.includes(mark)),
      );
      const verified = { at, badPoints: result.badPoints.map(({ number }) => number) };
      await guest.updateRecord((record) => ({ ...record, verified }));
      const badPoints = guest.points.flatMap(({ number, damage }) =>
        damage === undefined ? [] : [{ number, problem: damage.problem }],
      );
      return { ...result, badPoints: badPoints.reverse() };
    });
  }
}
