/**
 * Lengthens the time for which the VM's writes block if this process dies, after the detection timeout was raised.
 *
 * That time limits the output lease (attached-guest.ts), and a lease that is too short would end between two heartbeats. QEMU
 * fixes it when a mirror starts, so the mirrors are replaced while the VM is paused. The session continues.
 */
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { EngineParts } from "../engine-parts.ts";

type Parts = Pick<EngineParts, "config" | "timing" | "side" | "attached" | "sessions" | "recovery" | "log">;

/** An attempt may pause the VM. */
const RETRY_MS = 5_000;

export class MirrorBlock {
  readonly #parts: Parts;
  #isActive = false;
  #retryAtMs = -Infinity;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Call repeatedly. Never rejects. */
  async update(): Promise<void> {
    if (this.#isActive || monotonicMs() < this.#retryAtMs || !this.#isDue) {
      return;
    }
    const { attached, sessions, log } = this.#parts;
    this.#isActive = true;
    try {
      await attached.primaryDisks?.sync(); // Otherwise the pause would wait for it.
      await attached.changeMirrors(() => sessions.replication?.betweenCheckpoints(this.#extend) ?? this.#extend());
    } catch (error) {
      log.warn({ error }, "cannot adapt the disks' mirrors to the detection timeout yet; replies may wait meanwhile");
      this.#retryAtMs = monotonicMs() + RETRY_MS;
    } finally {
      this.#isActive = false;
    }
  }

  /** Only HighAvailability has a lease. In other states, a copy or a switchover may be using the mirrors or the pause. */
  get #isDue(): boolean {
    const { config, timing, side, attached, recovery } = this.#parts;
    const isSteady = ["alone", "protected"].includes(side.state.tag) && !recovery.source.hasUnmirroredWrites;
    return config.mode === "HighAvailability" && isSteady && attached.leaseMs < timing.leaseMs;
  }

  readonly #extend = async (): Promise<void> => {
    const { attached, timing, log } = this.#parts;
    const { guest, primaryDisks: disks } = attached;
    if (guest !== undefined && disks !== undefined && this.#isDue) {
      await guest.pause.whilePaused(() => disks.extendBlock(guest.qmp, guest.mirrorSocket, timing.leaseMs));
      log.info({ blockMs: disks.blockMs }, "the disks' mirrors are adapted to the longer detection timeout");
    }
  };
}
