/**
 * Whether the guest may run, as far as its engine is concerned: not while it waits for the quorum in HighAvailability, from the last
 * epoch of a hand-over on, nor on disks that lack what a takeover gave them.
 *
 * The guest stands still then even if something else resumes it, and that happens: KubeVirt resumes each guest that it
 * finds paused, once a person has un-paused that guest. The shim refuses libvirt's `cont` in QEMU's place. A `cont`
 * that comes another way, or to a QEMU with an older shim, is answered by a stop as soon as QEMU reports it; what the
 * guest sends in between is held.
 *
 * A guest that somebody else has paused stays paused when the engine lets it go on. A mark in the shim's memory, which
 * outlives the engine, says whether a pause is the engine's; a QEMU without that mark is resumed. No mark is set while
 * the guest has not run yet: QEMU is paused once a state was loaded, and if the engine ends before it starts the guest,
 * the next engine has to start it.
 */
import { type GuestState, hasRunGuest } from "../../core/assignment.ts";
import { type RunState } from "../../../platform/qemu/qmp-commands.ts";
import { type GuestEvent } from "../../../platform/qemu/guest-events.ts";
import { sendOwnStop, waitForOwnStops } from "../../../platform/qemu/own-stops.ts";
import { type QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { type Log } from "../../../platform/telemetry/log.ts";

/** The part of the pause's state that is kept inside QEMU. */
export interface PauseMark {
  /** Whether the engine lets the guest run; undefined until an engine has set it. */
  readonly mayRun: boolean | undefined;
  setMayRun(may: boolean): void;
  /** Whether the engine before died in a stop of its own; QEMU then drops the `cont` that was queued behind it. */
  readonly wasStopping?: boolean;
}

export class GuestPause {
  readonly #qmp: QmpClient;
  readonly #mark: PauseMark | undefined;
  readonly #log: Log;
  #isOn: boolean;
  #isPausedByOthers: boolean;
  #isAsleep: boolean;

  /** `runState` is QEMU's current state. `mark` is undefined for a QEMU without the shim. */
  constructor(qmp: QmpClient, runState: RunState, { mark, log }: { readonly mark: PauseMark | undefined; log: Log }) {
    this.#qmp = qmp;
    this.#mark = mark;
    this.#log = log;
    this.#isOn = mark?.mayRun === false;
    this.#isPausedByOthers = mark?.mayRun === true && runState === "paused" && mark.wasStopping !== true;
    this.#isAsleep = runState === "suspended";
    if (runState !== "paused" && hasRunGuest(runState)) {
      this.#noteRunning();
    }
  }

  /** Somebody else than the engine has paused the guest, and has to let it go on. */
  get isPausedByOthers(): boolean {
    return this.#isPausedByOthers;
  }

  /** Why the guest stands still although the engine lets it run; undefined while it does not. */
  get guestState(): GuestState | undefined {
    return this.#isPausedByOthers ? "Paused" : this.#isAsleep ? "Asleep" : undefined;
  }

  /** Resolves when the guest stands still. It is kept stopped until {@link end}. */
  async begin(): Promise<void> {
    const before = this.#isOn ? undefined : this.#qmp.execute("query-status", {}, { timeoutMs: 0 });
    before?.catch(() => undefined); // It is awaited only after the stop, which waits for as long as a disk stalls.
    this.#isOn = true;
    this.#mark?.setMayRun(false);
    await this.#stop();
    if ((await before)?.status === "paused") {
      this.#isPausedByOthers = true;
    }
  }

  /** The guest may run from now on, and does, unless somebody else has paused it. */
  async end(): Promise<void> {
    this.#isOn = false;
    this.#mark?.setMayRun(true);
    if (this.#isPausedByOthers) {
      this.#log.info({}, "the guest stays paused, for it was somebody else who paused it");
    } else {
      await this.#qmp.execute("cont", {});
    }
  }

  /** Call this with every event of the guest except the engine's own stops and starts. */
  async take({ tag }: GuestEvent): Promise<void> {
    this.#isAsleep = tag === "fellAsleep" || (this.#isAsleep && tag !== "wokeUp" && tag !== "reset");
    if (tag === "stopped" && !this.#isOn) {
      const { status } = await this.#qmp.execute("query-status", {});
      this.#isPausedByOthers = status === "paused" && !this.#isOn;
    } else if (tag === "resumed" || tag === "wokeUp") {
      this.#noteRunning();
      this.#isPausedByOthers = false;
      if (this.#isOn) {
        this.#log.warn({}, "somebody let the guest go on, which has to stand still: it is stopped again");
        await this.#stop();
      }
    }
  }

  /** Sets the mark once the guest has run, so that a later engine knows a pause by somebody else as such. */
  #noteRunning(): void {
    if (this.#mark?.mayRun === undefined) {
      this.#mark?.setMayRun(true);
    }
  }

  async #stop(): Promise<void> {
    for (let running = true; running && this.#isOn;) {
      const [outcome] = await sendOwnStop(this.#qmp, [{ command: "stop", args: {} }]);
      if (outcome?.tag === "failed") {
        throw outcome.failure;
      }
      // The end of a mirror stops the guest as well, and may have let it go on just now.
      await waitForOwnStops(this.#qmp);
      ({ running } = await this.#qmp.execute("query-status", {}));
    }
  }
}
