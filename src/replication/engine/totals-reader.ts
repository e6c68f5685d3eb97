/**
 * Gathers the engine's totals (replication/core/engine-totals.ts), and decides when QEMU is asked about its disks and devices.
 *
 * Waking an engine and its QEMU for every round of monitoring would cost as much processor time as the probes do, and a command to
 * QEMU undoes the priming of the next checkpoint (qmp-client.ts). So the totals go with the report of every second, and the
 * look at QEMU that is due every five seconds anyway comes before the last report ahead of the next round. The agent asks only when
 * its totals are too old, and that question tells when the rounds come.
 */
import {
  BALLOON_AGE_MS_MAX,
  type BalloonStatistics,
  type EngineTotals,
  TOTALS_AGE_MS_MAX,
} from "../core/engine-totals.ts";
import { readBalloon } from "../../platform/qemu/balloon.ts";
import { readRequestTotals } from "../../platform/qemu/request-totals.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { type AttachedGuest } from "./guest/attached-guest.ts";
import { type GuestRequests } from "./guest/disk-health.ts";
import { type Guest } from "./guest/guest.ts";
import { type Figures } from "./session/checkpoint-stats.ts";

export type TotalsReaderOptions = {
  /** Tells this engine from every other. */
  readonly nonce: string;
  readonly attached: Pick<AttachedGuest, "guest" | "primaryDisks" | "standbyDisks">;
  readonly figures: Figures;
  readonly log: Log;
  /** From one call of `tick` to the next. */
  readonly tickMs: number;
  /** Called about every five seconds, however often the agent asks. `requests` is empty unless the guest runs here. */
  readonly onLook: (requests: readonly GuestRequests[]) => void;
};

const LOOK_MS = 5_000;
/** `onLook` compares periods of some seconds, so looks that follow one another more closely than this are kept from it. */
const TELL_MS_MIN = 4_000;
/** A round may come so much earlier than expected, and still finds the report of the look that was meant for it. */
const EARLY_MS = 100;

export class TotalsReader {
  readonly #options: TotalsReaderOptions;
  #isClosed = false;
  /** The first tick from then on begins a look. */
  #lookDueAtMs = monotonicMs() + LOOK_MS;
  #looking: Promise<void> | undefined;
  #lookedAtMs = -Infinity;
  #toldAtMs = -Infinity;
  #requests: { readonly of: Guest; readonly disks: readonly GuestRequests[] } | undefined;
  #balloon: { readonly of: Guest; readonly dueAtMs: number; readonly told?: BalloonStatistics } | undefined;

  constructor(options: TotalsReaderOptions) {
    this.#options = options;
  }

  /** Calls `report` at once, or after the look if one is due. A QEMU that hangs holds up only that one report. */
  tick(report: () => void): void {
    const nowMs = monotonicMs();
    if (nowMs < this.#lookDueAtMs || this.#looking !== undefined) {
      report();
      return;
    }
    this.#lookDueAtMs = nowMs + LOOK_MS - this.#options.tickMs / 2;
    void this.#look().then(() => {
      if (!this.#isClosed) {
        report();
      }
    });
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Brings up to date what only QEMU knows. Never rejects, but takes as long as QEMU does to answer. */
  async refresh(): Promise<void> {
    if (this.#isClosed) {
      return;
    }
    const nowMs = monotonicMs();
    this.#lookDueAtMs = nowMs + LOOK_MS - this.#options.tickMs - EARLY_MS;
    await (nowMs - this.#lookedAtMs >= TOTALS_AGE_MS_MAX ? this.#look() : this.#looking);
    await this.#readBalloon();
  }

  /** Makes no system call: what QEMU knows is as old as the last look. */
  read(): EngineTotals {
    const { nonce, attached, figures } = this.#options;
    const { guest } = attached;
    if (guest === undefined) {
      return { instance: nonce, freshForMs: TOTALS_AGE_MS_MAX };
    }
    const { pid, startTime } = guest.found;
    const qemu = { pid, startTime, vcpuThreads: guest.vcpuThreads };
    const instance = `${nonce}-${pid}-${startTime}`;
    if (guest.isWaiting) {
      const disks = attached.standbyDisks.map(({ id, totals }) => ({ id, count: totals.count, ms: totals.totalMs }));
      return { instance: `${instance}-waits`, freshForMs: TOTALS_AGE_MS_MAX, qemu, disks };
    }
    const requests = this.#requests?.of === guest ? this.#requests.disks : undefined;
    const balloon = this.#balloon?.of === guest ? this.#balloon : undefined;
    const freshUntilMs = Math.min(this.#lookedAtMs + TOTALS_AGE_MS_MAX, balloon?.dueAtMs ?? -Infinity);
    return {
      instance,
      freshForMs: Math.max(0, Math.round(freshUntilMs - monotonicMs())),
      qemu,
      disks: requests?.map(({ id, timedCount, totalMs }) => ({ id, count: timedCount, ms: totalMs })),
      ...figures.totals(),
      packetsCount: guest.gate?.sentPackets,
      balloon: balloon?.told,
    };
  }

  /** A QEMU that hangs gets one question, and not one for each look. */
  #look(): Promise<void> {
    this.#looking ??= this.#readRequests().then((requests) => {
      this.#looking = undefined;
      this.#lookedAtMs = monotonicMs();
      if (!this.#isClosed && this.#lookedAtMs - this.#toldAtMs >= TELL_MS_MIN) {
        this.#toldAtMs = this.#lookedAtMs;
        this.#options.onLook(requests);
      }
    });
    return this.#looking;
  }

  async #readRequests(): Promise<readonly GuestRequests[]> {
    const { guest, primaryDisks } = this.#options.attached;
    if (guest === undefined || primaryDisks === undefined) {
      return [];
    }
    try {
      const disks = (await readRequestTotals(guest.qmp)).flatMap((totals) => {
        const id = guest.findDisk(totals)?.id;
        return id === undefined ? [] : [{ ...totals, id }];
      });
      this.#requests = { of: guest, disks };
      return disks;
    } catch (error) {
      this.#requests = undefined;
      this.#options.log.debug({ error }, "QEMU does not tell how long its disks take");
      return [];
    }
  }

  async #readBalloon(): Promise<void> {
    const { guest } = this.#options.attached;
    const known = this.#balloon?.of === guest ? this.#balloon : undefined;
    const nowMs = monotonicMs();
    if (guest === undefined || guest.isWaiting || (known !== undefined && nowMs < known.dueAtMs)) {
      return;
    }
    const dueAtMs = nowMs + BALLOON_AGE_MS_MAX;
    this.#balloon = { ...known, of: guest, dueAtMs };
    try {
      this.#balloon = { of: guest, dueAtMs, told: await readBalloon(guest.qmp, guest.machine.devices) };
    } catch (error) {
      this.#balloon = { of: guest, dueAtMs };
      this.#options.log.debug({ error }, "QEMU does not tell the statistics of its balloon");
    }
  }
}
