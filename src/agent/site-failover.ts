/** Disaster recovery state of a guest: notifies its engine when another site runs the guest, and begins the failback. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { AgentMessage } from "../replication/core/assignment.ts";
import type { GuestLocation } from "../replication/core/journal/recovery-spec.ts";
import { OTHER_SITE_FILE } from "../replication/core/journal/other-site-file.ts";
import type { Log } from "../platform/telemetry/log.ts";
import type { BootGate } from "./boot-gate.ts";
import type { EngineProcess } from "./engine-process.ts";
import type { GuestSupply } from "./launch/guest-supply.ts";
import type { EngineSupervisor } from "./engine-supervisor.ts";

type SiteFailoverOptions = {
  readonly runDirectory: string;
  readonly supervisor: EngineSupervisor;
  readonly supply: GuestSupply;
  readonly gate: BootGate;
  readonly log: Log;
  readonly hasRecovery: () => boolean;
};

/**
 * An agent's first assignments may come from its cache, so a missing `recovery` unblocks the guest only after this delay.
 */
const AWAIT_RECOVERY_MS = 30_000;

export class SiteFailover {
  readonly #options: SiteFailoverOptions;
  /** The last notification about another site that runs the guest; undefined while unknown. */
  #superseded: Extract<AgentMessage, { tag: "superseded" }> | undefined;
  /** A failback is pending. The side that last ran the guest here boots it once its disks are copied back. */
  #isFailbackPending = false;
  #unblockTimer: NodeJS.Timeout | undefined;

  constructor(options: SiteFailoverOptions) {
    this.#options = options;
  }

  /** A superseded guest may have lost its `recovery` while no agent ran, in which case no vault would ever unblock it. */
  scheduleUnblock(): void {
    if (this.#options.hasRecovery() || !existsSync(join(this.#options.runDirectory, OTHER_SITE_FILE))) {
      return;
    }
    this.#unblockTimer = setTimeout(() => {
      if (!this.#options.hasRecovery() && this.#superseded === undefined) {
        this.#options.log.warn(
          {},
          "the VM was paused for another site, but disaster recovery is now disabled: it may run here",
        );
        this.setOtherSite(null);
      }
    }, AWAIT_RECOVERY_MS).unref();
  }

  cancelUnblock(): void {
    clearTimeout(this.#unblockTimer);
  }

  /** Repeats the latest notification for a new engine. */
  notify(engine: EngineProcess): void {
    if (this.#superseded !== undefined) {
      engine.send(this.#superseded);
    }
  }

  /** Sets the other site that runs the guest, or null if there is none. */
  setOtherSite(site: GuestLocation | null): void {
    const move = site?.isPlanned === true ? site.at : undefined;
    this.#superseded = { tag: "superseded", by: site?.by ?? null, reason: site?.reason ?? "", move };
    this.#isFailbackPending = site?.returnPoint !== undefined;
    if (!this.beginFailback()) {
      this.#options.supervisor.engine?.send(this.#superseded);
    }
  }

  /**
   * Kills the QEMU that has been paused since the guest left, so that the next engine has only the disks and requests a
   * boot. The other side stays superseded until the guest is back, so it cannot take over with its stale state.
   */
  beginFailback(): boolean {
    const { gate, supervisor, supply } = this.#options;
    if (!this.#isFailbackPending || (!gate.isBooting && supervisor.report?.role !== "primary")) {
      return false;
    }
    this.#isFailbackPending = false;
    this.#superseded = { tag: "superseded", by: null, reason: "" };
    if (!gate.isBooting) {
      this.#options.log.warn({}, "failback from another site: discarding the paused local VM");
      supervisor.restart();
      void supply.kill();
    }
    return true;
  }
}
