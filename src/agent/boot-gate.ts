/**
 * Boot gate between an engine's request for a QEMU and the guest supply. It blocks the boot while another site runs the
 * guest, and withholds a QEMU from the engine while a failback is still copying its disks.
 */
import { messageOf } from "../lib/failure.ts";
import type { AgentMessage, EngineMessage, GuestShape } from "../replication/core/assignment.ts";
import type { EngineProcess } from "./engine-process.ts";
import type { GuestSupply } from "./launch/guest-supply.ts";
import type { BootBlocker } from "../recovery/agent/courier-supervisor.ts";
import { hasStaleFirmware } from "../recovery/client/firmware-restore.ts";

export type BootGateOptions = {
  readonly supply: GuestSupply;
  readonly runDirectory: string;
  /** Whether this is still the guest's engine. */
  readonly isCurrent: (engine: EngineProcess) => boolean;
  readonly hasRecovery: () => boolean;
  /** Rejects with a user-facing message if the disks here must not be booted. */
  readonly findOtherSite: (isReadOnly: boolean) => Promise<BootBlocker | undefined>;
  readonly onChanged: () => void;
};

export class BootGate {
  readonly #options: BootGateOptions;
  #isBooting = false;
  /** Set while the guest's QEMU in a pod must not run, because the failback of its disks is incomplete. */
  #podFailback: AbortController | undefined;
  #refusal: string | undefined;

  constructor(options: BootGateOptions) {
    this.#options = options;
  }

  /** True while a boot waits for the check of other sites or for a failback. */
  get isBooting(): boolean {
    return this.#isBooting;
  }

  /** Reason of the last refused boot. Stored because the engine exits, and the next one reports before it retries. */
  get refusal(): string | undefined {
    return this.#refusal;
  }

  onQemuExit(): void {
    this.#podFailback?.abort();
  }

  /**
   * Aborts a failback and kills its QEMU. Otherwise the next engine would open its disks while a courier writes to them.
   */
  onEngineExit(): void {
    this.#isBooting = false;
    this.#options.supply.cancel();
    if (this.#podFailback !== undefined) {
      this.#podFailback.abort();
      this.#podFailback = undefined;
      void this.#options.supply.kill();
    }
  }

  async provide(
    engine: EngineProcess,
    { as, fresh, isReadOnly = false }: Extract<EngineMessage, { tag: "guestWanted" }>,
  ): Promise<void> {
    // A takeover does not request a QEMU: it resumes the standby's.
    const isBoot = as === "primary";
    this.#isBooting = isBoot && this.#options.hasRecovery();
    let site: BootBlocker | undefined;
    try {
      site = isBoot ? await this.#options.findOtherSite(isReadOnly) : undefined;
    } catch (error) {
      this.#refuseBoot(engine, messageOf(error));
      return;
    }
    if (this.#options.isCurrent(engine)) {
      this.#refusal = undefined;
      this.#provideUnlessBlocked(site, engine, { as, fresh });
    }
  }

  #refuseBoot(engine: EngineProcess, message: string): void {
    if (this.#options.isCurrent(engine)) {
      this.#isBooting = false;
      this.#refusal = message;
      engine.send({ tag: "guestFailed", message });
      this.#options.onChanged();
    }
  }

  #provideUnlessBlocked(
    site: BootBlocker | undefined,
    engine: EngineProcess,
    { as, fresh }: { readonly as: GuestShape; readonly fresh: boolean },
  ): void {
    const restoreDisks = site?.restoreDisks;
    this.#isBooting = restoreDisks !== undefined;
    if (site?.needsWrites === true) {
      engine.send({ tag: "restorePending" });
      return;
    }
    if (site !== undefined && restoreDisks === undefined) {
      engine.send({ tag: "guestFailed", message: `${site.by} has started the VM at another site (${site.reason})` });
      return;
    }
    this.#options.supply.provide({
      as,
      fresh,
      isWanted: () => this.#options.isCurrent(engine),
      respond: (response) => {
        if (restoreDisks !== undefined && response.tag === "guestFound") {
          void this.#respondAfterFailback(engine, response, restoreDisks);
        } else {
          this.#respond(engine, response);
        }
      },
    });
  }

  #respond(engine: EngineProcess, response: AgentMessage): void {
    const { runDirectory, supply } = this.#options;
    if (response.tag === "guestFound" && hasStaleFirmware(runDirectory, response)) {
      void supply.kill();
      engine.send({
        tag: "guestFailed",
        message: "the VM's firmware state was restored: recreating its pod to load it",
      });
    } else {
      engine.send(response);
    }
  }

  /** If the failback fails, the engine exits and QEMU is killed. */
  async #respondAfterFailback(
    engine: EngineProcess,
    found: Extract<AgentMessage, { tag: "guestFound" }>,
    restoreDisks: NonNullable<BootBlocker["restoreDisks"]>,
  ): Promise<void> {
    const podFailback = new AbortController();
    this.#podFailback = podFailback;
    try {
      const isComplete = await restoreDisks(found, podFailback.signal);
      if (!isComplete || podFailback.signal.aborted) {
        throw new Error("the VM's failback from another site was aborted");
      }
      this.#podFailback = undefined;
      this.#isBooting = false;
      this.#respond(engine, found);
    } catch (error) {
      engine.send({ tag: "guestFailed", message: messageOf(error) });
    }
  }
}
