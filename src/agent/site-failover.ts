/** Disaster recovery state of a guest: notifies its engine when another site runs the guest, and begins the failback. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { type AgentMessage } from "../replication/core/assignment.ts";
import { type Whereabouts } from "../replication/core/journal/recovery-order.ts";
import { OTHER_SITE_FILE } from "../replication/core/journal/other-site-file.ts";
import { type Log } from "../platform/telemetry/log.ts";
import { type BootGate } from "./boot-gate.ts";
import { type EngineProcess } from "./engine-process.ts";
import { type GuestSupply } from "./launch/guest-supply.ts";
import { type EngineSupervisor } from "./engine-supervisor.ts";

type SiteFailoverOptions = {
  readonly runDirectory: string;
  readonly supervisor: EngineSupervisor;
  readonly supply: GuestSupply;
  readonly gate: BootGate;
  readonly log: Log;
  readonly hasRecovery: () => boolean;
};

/** An agent's first assignments may be those that it kept. For this long they may lack `recovery` without freeing the guest. */
const AWAIT_RECOVERY_MS = 30_000;

export class SiteFailover {
  readonly #options: SiteFailoverOptions;
  /** What the engine was last told about another site that runs the guest; undefined until the agent knows. */
  #superseded: Extract<AgentMessage, { tag: "superseded" }> | undefined;
  /** The guest is to return from another site. The side that ran it here last boots it, and its disks come back before that. */
  #isToReturn = false;
  #freeingTimer: NodeJS.Timeout | undefined;

  constructor(options: SiteFailoverOptions) {
    this.#options = options;
  }

  /** A guest that stood still for another site may have lost its `recovery` while no agent ran. Then no vault will ever free it. */
  scheduleFreeing(): void {
    if (this.#options.hasRecovery() || !existsSync(join(this.#options.runDirectory, OTHER_SITE_FILE))) {
      return;
    }
    this.#freeingTimer = setTimeout(() => {
      if (!this.#options.hasRecovery() && this.#superseded === undefined) {
        this.#options.log.warn(
          {},
          "the guest stood still for another site, but has no recovery any more: it may run here",
        );
        this.setOtherSite(null);
      }
    }, AWAIT_RECOVERY_MS).unref();
  }

  cancelFreeing(): void {
    clearTimeout(this.#freeingTimer);
  }

  /** Repeats the latest notification for a new engine. */
  notify(engine: EngineProcess): void {
    if (this.#superseded !== undefined) {
      engine.send(this.#superseded);
    }
  }

  /** Another site runs the guest by now; null: it does not, or not any more. */
  setOtherSite(site: Whereabouts | null): void {
    const move = site?.isPlanned === true ? site.at : undefined;
    this.#superseded = { tag: "superseded", by: site?.by ?? null, reason: site?.reason ?? "", move };
    this.#isToReturn = site?.returnPoint !== undefined;
    if (!this.beginFailback()) {
      this.#options.supervisor.engine?.send(this.#superseded);
    }
  }

  /**
   * What is left here of the guest has stood still since it went: its QEMU goes, and the next engine has nothing but the disks, so it
   * asks for a boot. The other side keeps to what it was told until the guest is back, so it cannot take over what it has of it.
   */
  beginFailback(): boolean {
    const { gate, supervisor, supply } = this.#options;
    if (!this.#isToReturn || (!gate.isBooting && supervisor.report?.role !== "primary")) {
      return false;
    }
    this.#isToReturn = false;
    this.#superseded = { tag: "superseded", by: null, reason: "" };
    if (!gate.isBooting) {
      this.#options.log.warn({}, "the guest returns from another site: what is left of it here makes room");
      supervisor.restart();
      void supply.kill();
    }
    return true;
  }
}
