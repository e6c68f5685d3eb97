/**
 * Stands between an engine that wants a QEMU and the supply. A guest is not booted while another site runs it, and no engine is told
 * of a QEMU whose disks are still coming back from there.
 */
import { messageOf } from "../lib/failure.ts";
import { type AgentMessage, type EngineMessage, type GuestShape } from "../replication/core/assignment.ts";
import { type EngineProcess } from "./engine-process.ts";
import { type GuestSupply } from "./launch/guest-supply.ts";
import { type BootObstacle } from "../recovery/agent/courier-supervisor.ts";

export type BootGateOptions = {
  readonly supply: GuestSupply;
  /** Whether this is still the guest's engine. */
  readonly isCurrent: (engine: EngineProcess) => boolean;
  readonly hasRecovery: () => boolean;
  /** Rejects with a sentence for people if the disks here must not be booted. */
  readonly findOtherSite: () => Promise<BootObstacle | undefined>;
  readonly onChanged: () => void;
};

export class BootGate {
  readonly #options: BootGateOptions;
  #isBooting = false;
  /** Set while the guest has a QEMU in a pod that must not run, because its disks are not back from another site. */
  #podReturn: AbortController | undefined;
  #refusal: string | undefined;

  constructor(options: BootGateOptions) {
    this.#options = options;
  }

  /** Whether a boot waits to hear of other sites, or for the disks to come back from one. */
  get isBooting(): boolean {
    return this.#isBooting;
  }

  /** Why the last boot was refused. An engine ends over that, and the next one reports before it asks again. */
  get refusal(): string | undefined {
    return this.#refusal;
  }

  noteQemuDeath(): void {
    this.#podReturn?.abort();
  }

  /** Ends a return with its QEMU: the next engine would open the disks of the QEMU that it finds, while a courier writes to them. */
  noteEngineEnd(): void {
    this.#isBooting = false;
    this.#options.supply.cancel();
    if (this.#podReturn !== undefined) {
      this.#podReturn.abort();
      this.#podReturn = undefined;
      void this.#options.supply.kill();
    }
  }

  async provide(engine: EngineProcess, { as, fresh }: Extract<EngineMessage, { tag: "guestWanted" }>): Promise<void> {
    // A takeover wants no QEMU: one that waits as a standby goes on.
    const isBoot = as === "primary";
    this.#isBooting = isBoot && this.#options.hasRecovery();
    let site: BootObstacle | undefined;
    try {
      site = isBoot ? await this.#options.findOtherSite() : undefined;
    } catch (error) {
      this.#refuseBoot(engine, messageOf(error));
      return;
    }
    if (this.#options.isCurrent(engine)) {
      this.#refusal = undefined;
      this.#provideUnless(site, engine, { as, fresh });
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

  #provideUnless(
    site: BootObstacle | undefined,
    engine: EngineProcess,
    { as, fresh }: { readonly as: GuestShape; readonly fresh: boolean },
  ): void {
    const bringBack = site?.bringBack;
    this.#isBooting = bringBack !== undefined;
    if (site !== undefined && bringBack === undefined) {
      engine.send({ tag: "guestFailed", message: `${site.by} has started the guest at another site (${site.reason})` });
      return;
    }
    this.#options.supply.provide({
      as,
      fresh,
      isWanted: () => this.#options.isCurrent(engine),
      answer: (answer) => {
        if (bringBack !== undefined && answer.tag === "guestFound") {
          void this.#answerWhenBack(engine, answer, bringBack);
        } else {
          engine.send(answer);
        }
      },
    });
  }

  /** If the disks do not come back the engine ends, and the QEMU with it. */
  async #answerWhenBack(
    engine: EngineProcess,
    found: Extract<AgentMessage, { tag: "guestFound" }>,
    bringBack: NonNullable<BootObstacle["bringBack"]>,
  ): Promise<void> {
    const podReturn = new AbortController();
    this.#podReturn = podReturn;
    try {
      const isBack = await bringBack(found, podReturn.signal);
      if (!isBack || podReturn.signal.aborted) {
        throw new Error("the guest's return from another site was broken off");
      }
      this.#podReturn = undefined;
      this.#isBooting = false;
      engine.send(found);
    } catch (error) {
      engine.send({ tag: "guestFailed", message: messageOf(error) });
    }
  }
}
