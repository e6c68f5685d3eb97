/**
 * Guest throttle: pauses a guest briefly during a memory copy, either once to drain its disk requests, or repeatedly so
 * that it writes less.
 *
 * Draining: an O_DIRECT read fills a page that the kernel looked up when the read began. A scan in between finds the
 * page dirty, write-protects it again, and misses the data from the disk. So scanned pages may be read only after all
 * earlier disk requests have completed, which QEMU waits for whenever it stops a guest (Checkpointer). The scan itself
 * can run while the guest does; epochs are scanned during their own stop.
 *
 * Throttling: QEMU throttles only during a migration, and a pod's cgroup belongs to Kubernetes. A stop works
 * everywhere, and ends with this process. A throttled guest is paused for at least HOLD_MS at a time.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { present } from "../../../lib/assert.ts";
import { allocateState, type Checkpointer, CheckpointFailure } from "../../../platform/qemu/device-state.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";

const HOLD_MS = 30;
/** A stop that takes longer is assumed to be waiting for a hung disk. */
const STOP_TIMEOUT_MS = 5_000;
/** Retry delay while another stop of the guest is in progress. */
export const BUSY_POLL_MS = 2;
/** The guest runs for longer than that between two pauses, so that a waiting checkpoint gets its turn. */
const RUN_MS_MIN = BUSY_POLL_MS + 1;
/** The guest is stopped once a sync of the host's disks has taken less than this. */
const SHORT_SYNC_MS = 10;
/** The guest is stopped after this many syncs at the latest, because it keeps writing meanwhile. */
const SYNCS_MAX = 4;
/** A stop may fail for a transient reason, such as a guest reset. */
const FAILURES_MAX = 3;

export type StoppedGuest = {
  readonly checkpointer: Pick<Checkpointer, "capture" | "isCapturing"> | undefined;
  readonly shim: { readonly setQuiet: (on: boolean) => void };
};

export type ThrottleOptions = {
  /** Makes the host write out what the guest has written to its disks: see {@link GuestThrottle.syncDisks}. */
  readonly syncDisks?: () => Promise<void>;
  /** The guest is being stopped, and QEMU waits for its disks; see {@link GuestThrottle.isStopping}. */
  readonly onStopping?: () => void;
  /** Called when the guest resumes, with the duration of the pause. */
  readonly onStopped?: (ms: number) => void;
};

export class GuestThrottle {
  readonly #guest: StoppedGuest;
  readonly #log: Log;
  readonly #options: ThrottleOptions;
  /** Receives the device state that each stop captures, which is never read. */
  #state: Buffer | undefined;
  readonly #stops = new SerialQueue();
  #pausedMs = 0;
  #stoppedAtMs: number | undefined;
  #slowdown = 0;
  #isThrottling = false;

  constructor(guest: StoppedGuest, log: Log, options: ThrottleOptions = {}) {
    this.#guest = guest;
    this.#log = log;
    this.#options = options;
  }

  /** Total time for which this throttle has paused the guest. */
  get pausedMs(): number {
    return this.#pausedMs + (this.#stoppedAtMs === undefined ? 0 : monotonicMs() - this.#stoppedAtMs);
  }

  /** The guest is being stopped, and QEMU waits for its disks. */
  get isStopping(): boolean {
    return this.#stoppedAtMs !== undefined;
  }

  get slowdown(): number {
    return this.#slowdown;
  }

  /** Resolves when all pending disk requests of the guest have completed. Throws StopTimedOut if that takes too long. */
  async drainDisks(): Promise<void> {
    await this.syncDisks();
    await this.#stop(0);
  }

  /**
   * A stop may flush the disks. For a guest that boots or loads a database, flushing the host's page cache
   * would take 0.1 s or more, so it is done beforehand while the guest runs. A hung disk is detected by the stop.
   */
  async syncDisks(): Promise<void> {
    for (let count = 0; count < SYNCS_MAX; count += 1) {
      const startedAtMs = monotonicMs();
      await Promise.race([this.#options.syncDisks?.(), sleep(STOP_TIMEOUT_MS, undefined, { ref: false })]);
      const tookMs = monotonicMs() - startedAtMs;
      if (tookMs < SHORT_SYNC_MS || tookMs >= STOP_TIMEOUT_MS) {
        return;
      }
    }
  }

  /** Sets the fraction of time for which the guest is paused; 0 disables throttling. */
  setSlowdown(share: number): void {
    this.#slowdown = share;
    if (share > 0 && !this.#isThrottling) {
      this.#isThrottling = true;
      void this.#runThrottleLoop();
    }
  }

  async #runThrottleLoop(): Promise<void> {
    try {
      while (this.#slowdown > 0) {
        const pausedMs = await this.#stop(Math.max(HOLD_MS, RUN_MS_MIN / (1 - this.#slowdown)));
        await sleep((pausedMs * (1 - this.#slowdown)) / Math.max(this.#slowdown, 0.01));
      }
    } catch (error) {
      // The copy meets the same error at its own next stop.
      this.#slowdown = 0;
      this.#log.warn({ error }, "cannot throttle the VM");
    } finally {
      this.#isThrottling = false;
    }
  }

  /** Stops the guest after all earlier stops have ended, and returns how long it was paused. */
  #stop(holdMs: number): Promise<number> {
    return this.#stops.run(() => this.#stopNow(holdMs));
  }

  async #stopNow(holdMs: number): Promise<number> {
    for (let failuresCount = 1; ; failuresCount += 1) {
      await this.#awaitOtherCheckpoint();
      try {
        return await this.#capture(holdMs);
      } catch (error) {
        const isTransient = error instanceof CheckpointFailure && !error.detail.code.endsWith("TimedOut");
        if (!isTransient || failuresCount >= FAILURES_MAX) {
          throw error;
        }
      }
    }
  }

  /** A checkpoint of the previous session may still be under way. */
  async #awaitOtherCheckpoint(): Promise<void> {
    const untilMs = monotonicMs() + STOP_TIMEOUT_MS;
    while (this.#guest.checkpointer?.isCapturing === true) {
      if (monotonicMs() > untilMs) {
        throw new CheckpointFailure(
          { code: "StopTimedOut", afterMs: STOP_TIMEOUT_MS },
          "QEMU has not finished the previous checkpoint; a disk or a mirror's target hangs: check the disk",
        );
      }
      await sleep(BUSY_POLL_MS);
    }
  }

  async #capture(holdMs: number): Promise<number> {
    const { checkpointer, shim } = this.#guest;
    this.#state ??= allocateState();
    this.#stoppedAtMs = monotonicMs();
    this.#options.onStopping?.();
    shim.setQuiet(true);
    try {
      const options = { timeoutMs: STOP_TIMEOUT_MS, holdMs };
      const { phases } = await present(checkpointer, "the checkpointer").capture(() => undefined, this.#state, options);
      this.#pausedMs += phases.pauseMs;
      this.#options.onStopped?.(phases.pauseMs);
      return phases.pauseMs;
    } finally {
      shim.setQuiet(false);
      this.#stoppedAtMs = undefined;
    }
  }
}
