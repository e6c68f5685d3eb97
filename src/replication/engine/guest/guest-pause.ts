/**
 * Engine-enforced pause of the guest. It applies while the engine waits for the quorum in HighAvailability, from the
 * last epoch of a switchover on, and while the disks are missing writes from a takeover.
 *
 * The guest stays paused even if something else resumes it, which does happen: once a user has unpaused a guest,
 * KubeVirt resumes it whenever it finds it paused. The shim refuses libvirt's `cont` on QEMU's behalf. A `cont` from
 * elsewhere is followed by a stop as soon as QEMU reports it; output in between is buffered.
 *
 * A guest that was paused externally stays paused when the engine's pause ends. A mark in the shim's memory, which
 * outlives the engine, records whether a pause is the engine's; a QEMU without the mark is resumed. No mark is set
 * before the guest has run: QEMU is paused after loading a state, and if the engine exits before it starts the guest,
 * the next engine must start it.
 */
import { type GuestState, hasRunGuest } from "../../core/assignment.ts";
import type { RunState } from "../../../platform/qemu/qmp-commands.ts";
import type { GuestEvent } from "../../../platform/qemu/guest-events.ts";
import { runAsOwnStop, sendOwnStop, waitForOwnStops } from "../../../platform/qemu/own-stops.ts";
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import type { Log } from "../../../platform/telemetry/log.ts";

/** The part of the pause's state that is kept inside QEMU. */
export interface PauseMark {
  /** Whether the engine lets the guest run; undefined until an engine has set it. */
  readonly mayRun: boolean | undefined;
  setMayRun(mayRun: boolean): void;
  /** True if the previous engine died during its own `stop`; QEMU then drops the `cont` that was queued behind it. */
  readonly wasStopping?: boolean;
}

export class GuestPause {
  readonly #qmp: QmpClient;
  readonly #mark: PauseMark | undefined;
  readonly #log: Log;
  #isActive: boolean;
  #isPausedByOthers: boolean;
  #isAsleep: boolean;
  /** Set during {@link whilePaused}; never rejects. */
  #work: Promise<unknown> | undefined;

  /** `runState` is QEMU's current state. `mark` is undefined for a QEMU without the shim. */
  constructor(qmp: QmpClient, runState: RunState, { mark, log }: { readonly mark: PauseMark | undefined; log: Log }) {
    this.#qmp = qmp;
    this.#mark = mark;
    this.#log = log;
    this.#isActive = mark?.mayRun === false;
    this.#isPausedByOthers = mark?.mayRun === true && runState === "paused" && mark.wasStopping !== true;
    this.#isAsleep = runState === "suspended";
    if (runState !== "paused" && hasRunGuest(runState)) {
      this.#markRunning();
    }
  }

  /** True from {@link begin} until {@link end}. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** True if the guest was paused externally, and must be resumed externally. */
  get isPausedByOthers(): boolean {
    return this.#isPausedByOthers;
  }

  /** The reason why the guest is not running although the engine allows it, if any. */
  get guestState(): GuestState | undefined {
    return this.#isPausedByOthers ? "Paused" : this.#isAsleep ? "Asleep" : undefined;
  }

  /** Resolves when the guest is paused. It is kept stopped until {@link end}. */
  async begin(): Promise<void> {
    if (this.#work !== undefined) {
      await this.#work;
    }
    const before = this.#isActive ? undefined : this.#qmp.execute("query-status", {}, { timeoutMs: 0 });
    before?.catch(() => undefined); // It is awaited only after the stop, which waits for as long as a disk stalls.
    this.#isActive = true;
    this.#mark?.setMayRun(false);
    await this.#stop();
    if ((await before)?.status === "paused") {
      this.#isPausedByOthers = true;
    }
  }

  /** Lifts the engine's pause, and resumes the guest unless it was paused externally. */
  async end(): Promise<void> {
    if (this.#work !== undefined) {
      await this.#work;
    }
    this.#isActive = false;
    this.#mark?.setMayRun(true);
    if (this.#isPausedByOthers) {
      this.#log.info({}, "the VM stays paused because it was paused externally");
    } else {
      await this.#qmp.execute("cont", {});
    }
  }

  /** Pauses the guest for `work`, and leaves it as it was. {@link begin} and {@link end} wait meanwhile. */
  async whilePaused(work: () => Promise<void>): Promise<void> {
    const done = runAsOwnStop(this.#qmp, async () => {
      const { status, running } = await this.#qmp.execute("query-status", {}, { timeoutMs: 0 });
      if (this.#isActive || (!running && status !== "paused")) {
        throw new Error(`the VM's state is ${status}`); // It could resume at any moment.
      }
      this.#mark?.setMayRun(false);
      try {
        await this.#qmp.execute("stop", {}, { timeoutMs: 0 });
        await work();
      } finally {
        this.#mark?.setMayRun(true);
        await (running ? this.#qmp.execute("cont", {}, { timeoutMs: 0 }) : undefined);
      }
    });
    this.#work = Promise.allSettled([done]);
    await this.#work;
    this.#work = undefined;
    return done;
  }

  /** Call this with every event of the guest except the engine's own stops and starts. */
  async onGuestEvent({ tag }: GuestEvent): Promise<void> {
    this.#isAsleep = tag === "fellAsleep" || (this.#isAsleep && tag !== "wokeUp" && tag !== "reset");
    if (tag === "stopped" && !this.#isActive) {
      const { status } = await this.#qmp.execute("query-status", {});
      this.#isPausedByOthers = status === "paused" && !this.#isActive;
    } else if (tag === "resumed" || tag === "wokeUp") {
      this.#markRunning();
      this.#isPausedByOthers = false;
      if (this.#isActive) {
        this.#log.warn({}, "the VM was resumed externally while it must stay paused; stopping it again");
        await this.#stop();
      }
    }
  }

  /** Sets the mark once the guest has run, so that a later engine can recognize an external pause. */
  #markRunning(): void {
    if (this.#mark?.mayRun === undefined) {
      this.#mark?.setMayRun(true);
    }
  }

  async #stop(): Promise<void> {
    for (let running = true; running && this.#isActive;) {
      const [outcome] = await sendOwnStop(this.#qmp, [{ command: "stop", args: {} }]);
      if (outcome?.tag === "failed") {
        throw outcome.failure;
      }
      // The end of a mirror stops the guest as well, and may have resumed it just now.
      await waitForOwnStops(this.#qmp);
      ({ running } = await this.#qmp.execute("query-status", {}));
    }
  }
}
