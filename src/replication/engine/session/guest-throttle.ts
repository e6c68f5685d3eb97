/**
 * Stops a guest for moments while it is copied: once so that its disks have answered, or again and again so that it writes less.
 *
 * Disks: a read with O_DIRECT fills a page that the kernel looked up when the read began. A scan that comes between the two finds the
 * page written, protects it again and never hears of what the disk brings. So what a scan has found may be read only once all that
 * was asked of the disks before it has been answered. QEMU waits for that whenever it stops a guest (Checkpointer). The scan itself
 * may run beside the guest, so that its time is no part of the stop; epochs are scanned in theirs.
 *
 * Slowing down: nothing in QEMU does that outside of a migration, and the control group of a pod belongs to Kubernetes. A stop works
 * everywhere, and ends with this process. A guest that is slowed down stands still for HOLD_MS at a time.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../lib/assert.ts";
import { allocateState, type Checkpointer, CheckpointFailure } from "../../../platform/qemu/device-state.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { type Log } from "../../../platform/telemetry/log.ts";

const HOLD_MS = 30;
/** A stop that takes longer than this is taken to wait for a disk that hangs. */
const STOP_PATIENCE_MS = 5_000;
const BUSY_LOOK_MS = 2;
/** The guest is stopped once a sync of the host's disks has taken less than this. */
const SHORT_SYNC_MS = 10;
/** The guest is stopped after this many syncs at the latest, because it keeps writing meanwhile. */
const SYNCS_MAX = 4;
/** A stop may fail for a reason that passes, such as a guest that starts anew. */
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
  /** Called when the guest goes on, with how long it stood still. */
  readonly onStopped?: (ms: number) => void;
};

export class GuestThrottle {
  readonly #guest: StoppedGuest;
  readonly #log: Log;
  readonly #options: ThrottleOptions;
  /** Receives the device state that each stop captures, which is never read. */
  #state: Buffer | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #stoodMs = 0;
  #stoppedAtMs: number | undefined;
  #slowdown = 0;
  #isHolding = false;

  constructor(guest: StoppedGuest, log: Log, options: ThrottleOptions = {}) {
    this.#guest = guest;
    this.#log = log;
    this.#options = options;
  }

  /** How long this brake has stopped the guest in total. */
  get stoodMs(): number {
    return this.#stoodMs + (this.#stoppedAtMs === undefined ? 0 : monotonicMs() - this.#stoppedAtMs);
  }

  /** The guest is being stopped, and QEMU waits for its disks. */
  get isStopping(): boolean {
    return this.#stoppedAtMs !== undefined;
  }

  get slowdown(): number {
    return this.#slowdown;
  }

  /** Resolves when everything is answered that the guest had asked of its disks; throws StopTimedOut when that takes too long. */
  async drainDisks(): Promise<void> {
    await this.syncDisks();
    await this.#stop(0);
  }

  /**
   * QEMU flushes the disks at each stop. What the host has kept in its page cache until then would take a guest that boots or loads
   * a database 0.1 s and more, so it is written out while the guest runs. A disk that hangs is found by the stop.
   */
  async syncDisks(): Promise<void> {
    for (let count = 0; count < SYNCS_MAX; count += 1) {
      const startedAtMs = monotonicMs();
      await Promise.race([this.#options.syncDisks?.(), sleep(STOP_PATIENCE_MS, undefined, { ref: false })]);
      const tookMs = monotonicMs() - startedAtMs;
      if (tookMs < SHORT_SYNC_MS || tookMs >= STOP_PATIENCE_MS) {
        return;
      }
    }
  }

  /** From now on the guest stands still for this share of its time; 0 lets it run. */
  hold(share: number): void {
    this.#slowdown = share;
    if (share > 0 && !this.#isHolding) {
      this.#isHolding = true;
      void this.#holdOn();
    }
  }

  async #holdOn(): Promise<void> {
    try {
      while (this.#slowdown > 0) {
        const stoodMs = await this.#stop(HOLD_MS);
        await sleep((stoodMs * (1 - this.#slowdown)) / Math.max(this.#slowdown, 0.01));
      }
    } catch (error) {
      // The copy meets the same error at its own next stop.
      this.#slowdown = 0;
      this.#log.warn({ error }, "the guest cannot be slowed down");
    } finally {
      this.#isHolding = false;
    }
  }

  /** Stops the guest after all earlier stops have ended, and returns how long it stood still. */
  #stop(holdMs: number): Promise<number> {
    const stopped = this.#last.then(() => this.#stopNow(holdMs));
    this.#last = stopped.catch(() => undefined);
    return stopped;
  }

  async #stopNow(holdMs: number): Promise<number> {
    for (let failuresCount = 1; ; failuresCount += 1) {
      await this.#awaitOthers();
      try {
        return await this.#capture(holdMs);
      } catch (error) {
        const mayPass = error instanceof CheckpointFailure && !error.detail.code.endsWith("TimedOut");
        if (!mayPass || failuresCount >= FAILURES_MAX) {
          throw error;
        }
      }
    }
  }

  /** A checkpoint of the session before may still be under way. */
  async #awaitOthers(): Promise<void> {
    const untilMs = monotonicMs() + STOP_PATIENCE_MS;
    while (this.#guest.checkpointer?.isCapturing === true) {
      if (monotonicMs() > untilMs) {
        throw new CheckpointFailure(
          { code: "StopTimedOut", afterMs: STOP_PATIENCE_MS },
          "QEMU has not ended the checkpoint before; a disk or a mirror's target hangs: look at the disk",
        );
      }
      await sleep(BUSY_LOOK_MS);
    }
  }

  async #capture(holdMs: number): Promise<number> {
    const { checkpointer, shim } = this.#guest;
    this.#state ??= allocateState();
    this.#stoppedAtMs = monotonicMs();
    this.#options.onStopping?.();
    shim.setQuiet(true);
    try {
      const options = { timeoutMs: STOP_PATIENCE_MS, holdMs };
      const { phases } = await present(checkpointer, "the checkpointer").capture(() => undefined, this.#state, options);
      this.#stoodMs += phases.pauseMs;
      this.#options.onStopped?.(phases.pauseMs);
      return phases.pauseMs;
    } finally {
      shim.setQuiet(false);
      this.#stoppedAtMs = undefined;
    }
  }
}
