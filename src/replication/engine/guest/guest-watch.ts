/**
 * Guest event handler: reacts to QEMU exits, crashes, shutdowns, power button presses, disk errors and device changes.
 * If the cause is in the guest, the guest ends; if it is in this side, the guest fails over.
 */
import type { SideEvent, Side } from "../../core/side-state.ts";
import type { GuestEvent } from "../../../platform/qemu/guest-events.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { DiskHealth } from "./disk-health.ts";
import type { FaultReporter } from "./fault-reporter.ts";
import type { Guest } from "./guest.ts";
import type { Problems } from "./problems.ts";
import {
  isAwaitingStandby,
  isTakingOver,
  canStandbyTakeOver,
  roleOf,
  sessionOf,
  stateName,
} from "./side-predicates.ts";
import type { PowerRequest } from "../../core/assignment.ts";

export type GuestWatchOptions = {
  readonly log: Log;
  readonly problems: Problems;
  readonly faultReporter: FaultReporter;
  readonly disks: DiskHealth;
  readonly guest: () => Guest | undefined;
  readonly side: () => Side;
  readonly power: () => PowerRequest | undefined;
  /** True once the engine has ended, so that events are ignored. */
  readonly isOver: () => boolean;
  readonly post: (event: SideEvent) => void;
  /** Stops this engine so that a new one attaches to the guest. */
  readonly restartEngine: (message: string) => void;
  readonly onProblem: () => void;
};

/** A guest that shuts down later than this after its power button was pressed does so for another reason. */
const SHUT_DOWN_MS_MAX = 300_000;
/**
 * Exit timeouts of the watchdog actions that stop a guest. `shutdown` only presses the power button, which a guest may ignore.
 */
const WATCHDOG_EXIT_TIMEOUTS_MS: Readonly<Record<string, number>> = { poweroff: Infinity, shutdown: SHUT_DOWN_MS_MAX };

/** Shorter than a resync, so that a primary that has dropped its standby is found without one. */
const NIC_RETRY_MS = 10;

export class GuestWatch {
  resetsCount = 0;
  readonly #options: GuestWatchOptions;
  readonly #log: Log;
  /** The guest whose QEMU is expected to exit, so that the exit is not reported as a fault. */
  #exitingGuest: Guest | undefined;
  /** Until this time, an exit of QEMU is attributed to a crash that a panic device or a watchdog reported. */
  #crashedUntilMs = -Infinity;
  /** When the power button was pressed in HighAvailability, where the guest then shuts down and boots at the other side. */
  #buttonPressedAtMs = -Infinity;
  /** The last change of devices that was reported, so that each change is reported once. */
  #reportedChange: string | undefined;
  #haveNicsChanged = false;
  #nicTimer: NodeJS.Timeout | undefined;

  constructor(options: GuestWatchOptions) {
    this.#options = options;
    this.#log = options.log;
  }

  get #guest(): Guest | undefined {
    return this.#options.guest();
  }

  get #side(): Side {
    return this.#options.side();
  }

  get #isOver(): boolean {
    return this.#options.isOver();
  }

  get #isStopRequested(): boolean {
    return (this.#options.power()?.state ?? "Running") !== "Running";
  }

  /** KubeVirt may use the guest agent for a shutdown only if no failover is to follow; see #onPowerButtonPressed. */
  updateShutdownFilter(): void {
    this.#guest?.setButtonOnly(canStandbyTakeOver(this.#side) && !this.#isStopRequested);
  }

  /** Resets the state for a new QEMU. */
  reset(): void {
    this.#crashedUntilMs = -Infinity;
    this.#buttonPressedAtMs = -Infinity;
  }

  /** Records that the guest is about to be killed deliberately. */
  expectExit(): void {
    this.#exitingGuest = this.#guest;
  }

  /** Handles a QEMU that has exited or no longer responds. */
  onQemuLost(why: string): void {
    if (this.#hasCrashed && !this.#isOver) {
      this.#log.warn({ why }, "the guest has crashed, and its QEMU is gone");
      this.#options.post({ tag: "guestShutDown" });
      return;
    }
    if (this.#guest !== undefined && this.#guest !== this.#exitingGuest && !this.#isOver) {
      this.#options.faultReporter.report({ component: "qemu", code: "QemuDied", message: why });
    }
    this.killQemu(why);
  }

  /**
   * Handles a live QEMU that does not stop its guest when told to. A disk may hang, because a stop waits for all disk
   * requests.
   */
  onQemuUnresponsive(why: string): void {
    const diskFault = this.#options.disks.recordHungDisk(this.#guest);
    if (diskFault === undefined) {
      this.onQemuLost(why);
    } else {
      this.killQemu(`${diskFault} (${why})`);
    }
  }

  /** Kills this QEMU. The guest fails over if possible, and is restarted otherwise. */
  killQemu(why: string): void {
    const guest = this.#guest;
    if (guest === undefined || this.#isOver) {
      return;
    }
    this.#exitingGuest = guest;
    this.#log.warn({ why }, "the VM's QEMU is gone");
    guest.process.sendSignal("SIGKILL");
    this.#options.post({ tag: "guestDied" });
  }

  /** Stops or resumes the guest. Returns false if there is none or QEMU refuses, which is only logged. */
  async pause(action: "begin" | "end"): Promise<boolean> {
    try {
      await this.#guest?.pause[action]();
      return this.#guest !== undefined;
    } catch (error) {
      this.#log.warn({ error, pause: action }, "QEMU refused to pause or resume the VM");
      return false;
    }
  }

  #reportPaused(why: string): void {
    this.#options.problems.set("guest", `the VM is paused and resumes automatically once its disk works: ${why}`);
  }

  /** Handles an event that QEMU reports about the guest. */
  onGuestEvent(event: GuestEvent): void {
    this.#guest?.pause.onGuestEvent(event).catch((error: unknown) => {
      this.#log.warn({ error, event: event.tag }, "cannot determine whether the VM is paused");
    });
    switch (event.tag) {
      case "devicesChanged":
        void this.checkDevices();
        return;
      case "panicked":
        this.#onCrashed("its kernel has panicked", event.action === "run" ? 0 : Infinity);
        return;
      case "watchdogFired":
        this.#onCrashed("its watchdog has fired", WATCHDOG_EXIT_TIMEOUTS_MS[event.action] ?? 0);
        return;
      case "reset":
        this.#crashedUntilMs = -Infinity;
        this.#buttonPressedAtMs = -Infinity;
        this.resetsCount += 1;
        this.#log.info(event, "the VM was reset");
        return;
      case "shutDown":
        this.#onShutDown(event);
        return;
      case "powerButtonPressed":
        this.#onPowerButtonPressed();
        return;
      case "tpmLost":
        this.#onTpmLost();
        return;
      case "diskFailed":
        this.#onDiskFailed(event);
        return;
      default:
        this.#log.info(event, "VM event");
    }
  }

  /** A VM without a standby keeps running, because most need their TPM only to boot. */
  #onTpmLost(): void {
    if (this.#guest === this.#exitingGuest) {
      return; // swtpm exits with QEMU.
    }
    if (this.#guest?.isWaiting === true || canStandbyTakeOver(this.#side)) {
      this.onQemuLost("its swtpm has exited");
    } else {
      this.#options.problems.set("guest", "the VM's TPM has failed because swtpm has exited: restart the VM");
      this.#options.onProblem();
    }
  }

  #onShutDown({ byGuest, reason }: Extract<GuestEvent, { tag: "shutDown" }>): void {
    this.#exitingGuest = this.#guest;
    const isProtected = stateName(this.#side) === "protected";
    if (this.#isStopRequested && roleOf(this.#side) === "primary") {
      this.#options.post({ tag: "guestShutDown" });
    } else if (isProtected && byGuest && this.isShuttingDown) {
      this.killQemu("it has shut down after a power button press, and boots on the other replica");
    } else if (byGuest || this.#hasCrashed) {
      this.#options.post({ tag: "guestShutDown" });
    } else if (isProtected) {
      // QEMU is being terminated gracefully. Its mirrors would end first, which looks like a lost standby: the quorum
      // would let this side run alone just before it exits, and no side could continue.
      this.killQemu(`it was terminated: ${reason}`);
    }
  }

  /**
   * True if the power button was pressed in HighAvailability, so the guest shuts down here and boots at the other side.
   */
  get isShuttingDown(): boolean {
    return monotonicMs() - this.#buttonPressedAtMs < SHUT_DOWN_MS_MAX;
  }

  /**
   * A crashed guest is not taken over: it would be in the same state at the other side, and fail over endlessly.
   * QEMU's configuration decides what follows (`-action panic=`, libvirt's on_crash, a watchdog's action). If QEMU
   * ends, the guest has ended as if it had switched itself off; if it is left stopped, it stays so; a reset is treated
   * like any other.
   */
  #onCrashed(cause: string, exitTimeoutMs: number): void {
    this.#crashedUntilMs = monotonicMs() + exitTimeoutMs;
    this.#log.warn({ isEnding: exitTimeoutMs > 0 }, `the guest has crashed: ${cause}`);
  }

  get #hasCrashed(): boolean {
    return monotonicMs() < this.#crashedUntilMs;
  }

  /**
   * A guest that QEMU stopped has not seen the error. With a standby in sync, it fails over and continues from the last
   * epoch, as it does anyway during a switchover. Otherwise it stays paused until the disk works.
   */
  #onDiskFailed(event: Extract<GuestEvent, { tag: "diskFailed" }>): void {
    const guest = this.#guest;
    const message = this.#options.disks.recordIoError(event, guest);
    if (!event.stopped || guest === undefined) {
      return;
    }
    if (stateName(this.#side) === "protected") {
      this.killQemu(message);
    } else if (stateName(this.#side) !== "handingOver") {
      this.#reportPaused(message);
      this.#options.disks.startRetries(guest, event);
    }
    this.#options.onProblem();
  }

  /**
   * KubeVirt presses the power button when a pod terminates: its node shuts down gracefully, or a user deletes the
   * VMI. The guest must outlive that side, so the standby continues from an epoch before the button was pressed.
   * Clients do not see the guest begin to shut down here, because its output is held.
   *
   * KubeVirt would first call the guest agent, if there is one; the shim refuses that (Guest.setButtonOnly).
   *
   * In HighAvailability the other side has no memory to resume from: the guest shuts down here, so that no cached write
   * is lost, and boots there.
   *
   * No sent epoch contains the press: QEMU reports it before it completes the next checkpoint, which is then not
   * sent, and every checkpoint that completed earlier was captured before the press.
   */
  #onPowerButtonPressed(): void {
    if (this.#hasCrashed || this.#isStopRequested) {
      return; // The guest's watchdog has pressed the button, or the VM itself is to end.
    }
    const { state } = this.#side;
    if (state.tag === "protected" && state.mode === "HighAvailability") {
      this.#buttonPressedAtMs = monotonicMs();
      this.#log.info({}, "the VM's power button was pressed: it shuts down, and boots on the other replica");
    } else if (canStandbyTakeOver(this.#side)) {
      this.killQemu("its power button was pressed");
    } else {
      this.#log.warn({}, "the VM's power button was pressed, and no standby can take over: it shuts down");
    }
  }

  /** Checks that the guest still has the devices that it had when the engine attached, and reacts if it does not. */
  async verifyDevices(guest: Guest): Promise<boolean> {
    const change = await guest.findDeviceChange();
    if (change !== undefined && this.#guest === guest && !this.#isOver) {
      this.#onDevicesChanged(change);
    }
    return change === undefined;
  }

  /**
   * A device was plugged or unplugged, bypassing every check that refuses it. The other side cannot load the
   * state of such a machine, so the guest continues there from the last epoch with the old devices. Without a standby the
   * next engine accepts the changed machine, and refuses a standby until it has the same devices.
   *
   * In HighAvailability no state is loaded: the other side boots, without that device.
   */
  #onDevicesChanged(change: string): void {
    const message = `${change} while the VM runs; its other replica has different devices`;
    const { state } = this.#side;
    if (this.#reportedChange !== message) {
      this.#reportedChange = message;
      this.#options.faultReporter.report({ component: "devices", code: "DevicesChanged", message });
      this.#log.error({}, message);
    }
    if ("mode" in state && state.mode === "HighAvailability") {
      return;
    }
    if (canStandbyTakeOver(this.#side)) {
      this.killQemu(message);
    } else {
      this.#options.restartEngine(message);
    }
  }

  /**
   * Checks for device changes that checkpoints do not show: in a guest without checkpoints, or of a device without
   * state.
   */
  async checkDevices(): Promise<void> {
    const guest = this.#guest;
    if (guest === undefined || isTakingOver(this.#side)) {
      return;
    }
    try {
      if (guest.blockers.length === 0) {
        await this.verifyDevices(guest);
      }
      this.#haveNicsChanged = (await guest.haveNicBlockersChanged()) && this.#guest === guest;
    } catch (error) {
      this.#log.debug({ error }, "cannot query QEMU's devices");
    }
    this.#applyNicChange();
  }

  /**
   * Restarts the engine once a NIC with unbuffered output was added or removed, because blockers are evaluated when it attaches.
   * A primary drops its standby first, which would take the restart for a failure, and in HighAvailability reboot the VM.
   */
  #applyNicChange(): void {
    const side = this.#side;
    const session = sessionOf(side);
    if (!this.#haveNicsChanged || this.#isOver || this.#guest === this.#exitingGuest) {
      return;
    }
    clearTimeout(this.#nicTimer);
    this.#nicTimer = setTimeout(() => this.#applyNicChange(), NIC_RETRY_MS).unref();
    if (isAwaitingStandby(side) || (roleOf(side) === "standby" && !isTakingOver(side))) {
      this.#options.restartEngine("a NIC whose output cannot be buffered was added or removed");
    } else if (session !== undefined && roleOf(side) === "primary" && stateName(side) !== "handingOver") {
      this.#options.post({ tag: "sessionFailed", session });
    }
  }
}
