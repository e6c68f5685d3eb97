/**
 * Collector of the engine's totals (replication/core/engine-totals.ts), which also schedules the polls of QEMU's disks
 * and devices.
 *
 * Waking an engine and its QEMU for every monitoring round would cost as much CPU time as the probes, and a QMP command
 * undoes the priming of the next checkpoint (qmp-client.ts). So the totals are sent with the report of every second,
 * and the regular five-second poll of QEMU is timed to precede the last report before the next round. The agent
 * requests totals only when they are stale, and that request reveals the timing of the rounds.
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
import type { Log } from "../../platform/telemetry/log.ts";
import type { AttachedGuest } from "./guest/attached-guest.ts";
import type { GuestDiskTotals } from "./guest/disk-health.ts";
import type { Guest } from "./guest/guest.ts";
import type { CheckpointMeter } from "./session/checkpoint-stats.ts";

export type TotalsReaderOptions = {
  /** Unique ID of this engine. */
  readonly nonce: string;
  readonly attached: Pick<AttachedGuest, "guest" | "primaryDisks" | "standbyDisks">;
  readonly stats: CheckpointMeter;
  readonly log: Log;
  /** Interval between calls of `tick`. */
  readonly tickMs: number;
  /** Called about every five seconds, however often the agent asks. `requests` is empty unless the guest runs here. */
  readonly onPoll: (requests: readonly GuestDiskTotals[]) => void;
};

const POLL_MS = 5_000;
/** `onPoll` compares periods of several seconds, so it is not called for polls that are closer together than this. */
const NOTIFY_MS_MIN = 4_000;
/** A round may be this much early and still get the report of the poll that was timed for it. */
const EARLY_MS = 100;

export class TotalsReader {
  readonly #options: TotalsReaderOptions;
  #isClosed = false;
  /** The first tick after this time starts a poll. */
  #pollDueAtMs = monotonicMs() + POLL_MS;
  #polling: Promise<void> | undefined;
  #polledAtMs = -Infinity;
  #notifiedAtMs = -Infinity;
  #requests: { readonly of: Guest; readonly disks: readonly GuestDiskTotals[] } | undefined;
  #balloon: { readonly of: Guest; readonly dueAtMs: number; readonly statistics?: BalloonStatistics } | undefined;

  constructor(options: TotalsReaderOptions) {
    this.#options = options;
  }

  /** Calls `report` at once, or after the poll if one is due. A QEMU that hangs holds up only that one report. */
  tick(report: () => void): void {
    const nowMs = monotonicMs();
    if (nowMs < this.#pollDueAtMs || this.#polling !== undefined) {
      report();
      return;
    }
    this.#pollDueAtMs = nowMs + POLL_MS - this.#options.tickMs / 2;
    void this.#poll().then(() => {
      if (!this.#isClosed) {
        report();
      }
    });
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Refreshes the values that come from QEMU. Never rejects, but takes as long as QEMU does to answer. */
  async refresh(): Promise<void> {
    if (this.#isClosed) {
      return;
    }
    const nowMs = monotonicMs();
    this.#pollDueAtMs = nowMs + POLL_MS - this.#options.tickMs - EARLY_MS;
    await (nowMs - this.#polledAtMs >= TOTALS_AGE_MS_MAX ? this.#poll() : this.#polling);
    await this.#readBalloon();
  }

  /** Makes no system call: values from QEMU are those of the last poll. */
  read(): EngineTotals {
    const { nonce, attached, stats } = this.#options;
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
    const freshUntilMs = Math.min(this.#polledAtMs + TOTALS_AGE_MS_MAX, balloon?.dueAtMs ?? -Infinity);
    return {
      instance,
      freshForMs: Math.max(0, Math.round(freshUntilMs - monotonicMs())),
      qemu,
      disks: requests?.map(({ id, timedCount, totalMs }) => ({ id, count: timedCount, ms: totalMs })),
      ...stats.totals(),
      packetsCount: guest.gate?.sentPackets,
      balloon: balloon?.statistics,
    };
  }

  /** A hung QEMU gets one query, not one per poll. */
  #poll(): Promise<void> {
    this.#polling ??= this.#readRequests().then((requests) => {
      this.#polling = undefined;
      this.#polledAtMs = monotonicMs();
      if (!this.#isClosed && this.#polledAtMs - this.#notifiedAtMs >= NOTIFY_MS_MIN) {
        this.#notifiedAtMs = this.#polledAtMs;
        this.#options.onPoll(requests);
      }
    });
    return this.#polling;
  }

  async #readRequests(): Promise<readonly GuestDiskTotals[]> {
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
      this.#options.log.debug({ error }, "cannot read QEMU's disk statistics");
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
      this.#balloon = { of: guest, dueAtMs, statistics: await readBalloon(guest.qmp, guest.machine.devices) };
    } catch (error) {
      this.#balloon = { of: guest, dueAtMs };
      this.#options.log.debug({ error }, "cannot read QEMU's balloon statistics");
    }
  }
}
