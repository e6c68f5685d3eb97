/**
 * Gathers the engine's totals (protocol/engine-totals.ts), and decides when QEMU is asked about its disks and devices.
 *
 * A command to QEMU undoes the priming of the next checkpoint (qemu/qmp-client.ts). So a question of the agent brings forward
 * the look that is due every five seconds anyway, and the next look is counted from then. An agent that asks every five seconds
 * gets fresh figures without another command.
 */
import { type BalloonStatistics, type EngineTotals } from "../protocol/engine-totals.ts";
import { readBalloon } from "../qemu/balloon.ts";
import { readRequestTotals } from "../qemu/request-totals.ts";
import { monotonicMs } from "../telemetry/clock.ts";
import { type Log } from "../telemetry/log.ts";
import { type AttachedGuest } from "./guest/attached-guest.ts";
import { type GuestRequests } from "./guest/disk-health.ts";
import { type Guest } from "./guest/guest.ts";
import { type Figures } from "./session/figures.ts";

export type TotalsReaderOptions = {
  /** Tells this engine from every other. */
  readonly nonce: string;
  readonly attached: Pick<AttachedGuest, "guest" | "primaryDisks" | "standbyDisks">;
  readonly figures: Figures;
  readonly log: Log;
  /** Called about every five seconds, however often the agent asks. `requests` is empty unless the guest runs here. */
  readonly onLook: (requests: readonly GuestRequests[]) => void;
};

const LOOK_MS = 5_000;
/** `onLook` compares periods of some seconds, so looks that follow one another more closely than this are kept from it. */
const TELL_MS_MIN = 4_000;
/** A look that is younger than this answers a question as well as a new one. */
const FRESH_MS = 500;
/** How long to wait before asking again whether a balloon has got a polling period. */
const NO_PERIOD_MS = 60_000;

export class TotalsReader {
  readonly #options: TotalsReaderOptions;
  #timer: NodeJS.Timeout | undefined;
  #looking: Promise<void> | undefined;
  #lookedAtMs = -Infinity;
  #toldAtMs = -Infinity;
  #requests: { readonly of: Guest; readonly disks: readonly GuestRequests[] } | undefined;
  #balloon: { readonly of: Guest; readonly dueAtMs: number; readonly told?: BalloonStatistics } | undefined;

  constructor(options: TotalsReaderOptions) {
    this.#options = options;
  }

  start(): void {
    this.#timer = setInterval(() => void this.#look(), LOOK_MS);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** Brings up to date what only QEMU knows. Never rejects, but takes as long as QEMU does to answer. */
  async refresh(): Promise<void> {
    if (this.#timer === undefined) {
      return;
    }
    if (monotonicMs() - this.#lookedAtMs > FRESH_MS) {
      this.#timer.refresh();
      void this.#look();
    }
    await this.#looking;
    await this.#readBalloon();
  }

  /** Makes no system call: what QEMU knows is as old as the last look. */
  read(): EngineTotals {
    const { nonce, attached, figures } = this.#options;
    const { guest } = attached;
    if (guest === undefined) {
      return { instance: nonce };
    }
    const { pid, startTime } = guest.found;
    const qemu = { pid, startTime, vcpuThreads: guest.vcpuThreads };
    const instance = `${nonce}-${pid}-${startTime}`;
    if (guest.isWaiting) {
      const disks = attached.standbyDisks.map(({ id, totals }) => ({ id, count: totals.count, ms: totals.totalMs }));
      return { instance: `${instance}-waits`, qemu, disks };
    }
    const requests = this.#requests?.of === guest ? this.#requests.disks : undefined;
    return {
      instance,
      qemu,
      disks: requests?.map(({ id, timedCount, totalMs }) => ({ id, count: timedCount, ms: totalMs })),
      ...figures.totals(),
      packetsCount: guest.gate?.sentPackets,
      balloon: this.#balloon?.of === guest ? this.#balloon.told : undefined,
    };
  }

  /** A QEMU that hangs gets one question, and not one for each look. */
  #look(): Promise<void> {
    this.#looking ??= this.#readRequests().then((requests) => {
      this.#looking = undefined;
      this.#lookedAtMs = monotonicMs();
      if (this.#timer !== undefined && this.#lookedAtMs - this.#toldAtMs >= TELL_MS_MIN) {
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

  /** QEMU has nothing new to tell before the balloon's polling period is over. */
  async #readBalloon(): Promise<void> {
    const { guest } = this.#options.attached;
    const known = this.#balloon?.of === guest ? this.#balloon : undefined;
    const nowMs = monotonicMs();
    if (guest === undefined || guest.isWaiting || (known !== undefined && nowMs < known.dueAtMs)) {
      return;
    }
    this.#balloon = { ...known, of: guest, dueAtMs: nowMs + NO_PERIOD_MS };
    try {
      const { periodMs, ...told } = await readBalloon(guest.qmp, guest.machine.devices);
      this.#balloon = { of: guest, dueAtMs: nowMs + (periodMs === 0 ? NO_PERIOD_MS : periodMs - FRESH_MS), told };
    } catch (error) {
      this.#balloon = { of: guest, dueAtMs: nowMs + NO_PERIOD_MS };
      this.#options.log.debug({ error }, "QEMU does not tell the statistics of its balloon");
    }
  }
}
