/**
 * I/O error retry: resumes a guest that QEMU stopped on a disk error (werror=stop, rerror=stop), if no standby can take
 * over. The guest never sees the error, because QEMU repeats the request on resume. Retries continue with exponential
 * backoff until the disk works.
 *
 * A QEMU that uses the page cache never recovers from a failed flush.
 */
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { DiskFaults } from "./disk-faults.ts";

/** The parts of a guest that are needed to watch and resume it. */
export type StoppableGuest = {
  readonly qmp: Pick<QmpClient, "execute">;
  readonly pause: { begin(): Promise<void>; end(): Promise<void> };
  /** Returns the number of completed requests of each disk. */
  readonly readCompletedCounts: () => Promise<ReadonlyMap<string, number>>;
};

/** A disk works again if it has completed a request, and the resumed guest has run this long without another stop. */
const STABLE_MS = 2_000;
const RETRY_MS_MIN = 500;

export class IoErrorRetry {
  readonly #faults: DiskFaults;
  readonly #log: Log;
  readonly #mayRun: () => boolean;
  readonly #onRecovered: () => void;
  #timer: NodeJS.Timeout | undefined;
  /** The disks with failed requests. Each must complete a request before the stop is over. */
  readonly #failed = new Set<string>();
  /** Each disk's count of completed requests while the guest was paused. */
  #completedBefore: ReadonlyMap<string, number> | undefined;

  constructor(options: {
    readonly faults: DiskFaults;
    readonly log: Log;
    /** True if nothing else keeps the guest from running. */
    readonly mayRun: () => boolean;
    readonly onRecovered: () => void;
  }) {
    this.#faults = options.faults;
    this.#log = options.log;
    this.#mayRun = options.mayRun;
    this.#onRecovered = options.onRecovered;
  }

  get isStopped(): boolean {
    return this.#timer !== undefined;
  }

  /**
   * Starts the retries after the guest was stopped, for the first time or again, and the fault was recorded. `disk` is the
   * disk on which QEMU stopped it.
   */
  start(guest: StoppableGuest, disk: string): void {
    this.#failed.add(disk);
    this.#completedBefore = undefined;
    this.#scheduleRetry(guest);
  }

  /** Stops the retries, because the guest runs again, is gone, or continues elsewhere. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#failed.clear();
  }

  #scheduleRetry(guest: StoppableGuest): void {
    clearTimeout(this.#timer);
    const timer = setTimeout(
      () => {
        void this.#retry(guest, timer);
      },
      Math.max(RETRY_MS_MIN, this.#faults.backoffMs),
    );
    this.#timer = timer;
  }

  async #retry(guest: StoppableGuest, timer: NodeJS.Timeout): Promise<void> {
    let hasRecovered = false;
    try {
      hasRecovered = this.#mayRun() && (await this.#tryResume(guest));
    } catch (error) {
      this.#log.warn({ error }, "cannot resume the VM after its disk failed");
    }
    if (this.#timer !== timer) {
      return; // It has stopped again meanwhile, or is gone.
    }
    if (!hasRecovered) {
      this.#scheduleRetry(guest);
      return;
    }
    this.stop();
    this.#faults.markRepaired();
    this.#log.info({}, "the VM's disk works again");
    this.#onRecovered();
  }

  /**
   * Returns whether the guest runs and its disks have completed requests. A hung disk reports no error, and QEMU may hang too.
   */
  async #tryResume({ qmp, pause, readCompletedCounts }: StoppableGuest): Promise<boolean> {
    this.#completedBefore ??= await readCompletedCounts();
    const before = this.#completedBefore;
    const { status } = await qmp.execute("query-status", {});
    if (!this.#mayRun()) {
      return false; // The waits above can take seconds.
    }
    if (status === "io-error") {
      await pause.end();
    }
    await new Promise((resolve) => setTimeout(resolve, STABLE_MS));
    const { running } = await qmp.execute("query-status", {});
    const completed = await readCompletedCounts();
    return running && [...this.#failed].every((disk) => (completed.get(disk) ?? 0) > (before.get(disk) ?? 0));
  }
}
