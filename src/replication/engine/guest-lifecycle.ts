/** QEMU lifecycle in an engine: attaches to a QEMU process, requests a new one from the agent, and releases the old one. */
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../lib/failure.ts";
import type { FoundGuest } from "../core/assignment.ts";
import type { StandbyPosition } from "../core/messages.ts";
import type { ExitReason, FoundGuestState } from "../core/side-state.ts";
import { readStartTime } from "../../platform/memory/guest-process.ts";
import { areDisksAt } from "./changes/held-disks.ts";
import type { EngineParts } from "./engine-parts.ts";

export class GuestLifecycle {
  readonly #parts: EngineParts;
  readonly #exit: (reason: ExitReason, message: string) => void;
  #requestedRole: "primary" | "standby" | undefined;

  constructor(parts: EngineParts, exit: (reason: ExitReason, message: string) => void) {
    this.#parts = parts;
    this.#exit = exit;
  }

  /**
   * A QEMU that the engine cannot attach to (no shim, another engine's, hung) is replaced when it is dead or the guest belongs
   * elsewhere. If it may be the running guest itself it is left alone, and the agent reports the error.
   */
  async mayReplace(found: FoundGuest, error: unknown): Promise<boolean> {
    const reason = messageOf(error);
    this.#parts.log.warn({ error }, "the engine cannot attach to the QEMU that was found");
    await this.#releaseGuestParts();
    const result = await this.#parts.quorums.read(this.#parts.config.guest);
    const owner = result.tag === "read" ? result.record?.owner : this.#parts.config.node;
    if (readStartTime(found.pid) !== found.startTime || (owner !== undefined && owner !== this.#parts.config.node)) {
      return true;
    }
    this.#exit("failed", `the running VM cannot be protected: ${reason}`);
    return false;
  }

  async startGuest(as: "primary" | "standby"): Promise<void> {
    if (as === "standby" && (await this.#reuseWaitingQemu())) {
      return;
    }
    this.#requestedRole = as;
    await this.#releaseGuest();
    if (as === "primary" && this.mustStayPaused()) {
      this.#parts.post({ tag: "guestFailed" });
      return;
    }
    if (as === "standby") {
      await sleep(this.#parts.disks.backoffMs);
    } else {
      await this.#parts.volumeGuard.completed;
      await this.#parts.volumes.release();
    }
    const isReadOnly = this.#parts.side.state.tag === "coldWaiting" || undefined;
    this.#parts.options.sendToAgent({ tag: "guestWanted", as, fresh: true, isReadOnly });
  }

  /** Reuses the waiting QEMU of an earlier engine if it is as good as a new one. Returns whether it did. */
  async #reuseWaitingQemu(): Promise<boolean> {
    if (this.#parts.disks.listFailed().length > 0 || !this.#parts.attached.isReusable) {
      return false;
    }
    try {
      const { attached, changes } = this.#parts;
      const held = await attached.takeHolding();
      const holds = held !== null && areDisksAt(held, changes.standby.describe(attached.standbyDisks)) ? held : null;
      this.#parts.log.info({ holds }, "reusing the waiting QEMU");
      if (await this.#parts.volumeGuard.check("standby", holds !== null)) {
        this.#postGuestReady(holds);
      }
      return true;
    } catch (error) {
      this.#parts.log.warn({ error }, "the waiting QEMU cannot be reused and is replaced");
      return false;
    }
  }

  /**
   * Checks whether the local disks or another site block the guest from running, and records a disk problem for the status.
   */
  mustStayPaused(): boolean {
    const { blocker } = this.#parts.disks;
    if (blocker !== undefined) {
      this.#parts.problems.set("guest", blocker);
    }
    return blocker !== undefined || this.#parts.otherSite.blocker !== undefined;
  }

  async onGuestFound(found: FoundGuest): Promise<void> {
    if (this.#requestedRole === undefined) {
      return;
    }
    const as = this.#requestedRole;
    this.#requestedRole = undefined;
    try {
      await this.attach(found);
      if (!(await this.#parts.volumeGuard.check(as))) {
        return;
      }
      if (as === "primary" && this.#parts.side.isUnbootable !== true) {
        await this.#parts.changes.beforeBoot();
      }
      this.#postGuestReady(null);
    } catch (error) {
      this.#parts.log.error({ error }, "the engine cannot attach to the QEMU that was started");
      this.#parts.problems.set("guest", messageOf(error));
      this.#parts.post({ tag: "guestFailed" });
    }
  }

  #postGuestReady(holds: StandbyPosition | null): void {
    this.#parts.guest?.gate?.setMode("held");
    const layout = this.#parts.attached.layout();
    if (layout !== null) {
      const { volumes, changes, disks } = this.#parts;
      const stoppedTerm = volumes.content?.state === "Consistent" ? changes.cleanStop?.term : undefined;
      // A clean stop has rules of its own, also if the record of the volumes could not be updated then.
      const mayBoot = stoppedTerm === undefined && disks.listFailed().length === 0;
      const durableSince = mayBoot ? volumes.durableSince : undefined;
      this.#parts.post({ tag: "guestReady", shape: layout, holds, stoppedTerm, durableSince });
    }
  }

  async attach(found: FoundGuest): Promise<FoundGuestState> {
    this.#parts.watch.reset();
    const state = await this.#parts.attached.attach(found);
    const { guest } = this.#parts;
    await this.#parts.cd.attach();
    await this.#parts.volumeGuard.onAttached(state);
    if (state === "none" && guest !== undefined) {
      // The mirrors' start compares the change record with the volumes' IDs. Only the inspection finds those of a restore or failback.
      await this.#parts.attached.mirrorDisks(guest);
    }
    if (this.#parts.guest !== undefined) {
      await this.#parts.network.attach(this.#parts.guest);
    }
    if (state === "incoming") {
      await this.#parts.changes.standby.open(this.#parts.attached.standbyDisks);
    }
    return state;
  }

  async #releaseGuest(): Promise<void> {
    const guest = this.#parts.guest;
    await this.#releaseGuestParts();
    guest?.process.sendSignal("SIGKILL");
    await guest?.close();
  }

  async #releaseGuestParts(): Promise<void> {
    this.#parts.sessions.endAll();
    this.#parts.network.close();
    this.#parts.disks.stopRetries();
    await this.#parts.attached.closeDisks();
  }
}
