/**
 * Freezes one guest's file systems for a recovery point, and guarantees the thaw. It runs in a separate process
 * (main/freeze.ts) that survives the requester, because a guest left frozen is unusable.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Failure, messageOf } from "../../lib/failure.ts";
import type { FreezeUpdate, FreezeRequest } from "../../replication/core/journal/freeze.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";

/** A way to freeze the guest: its own agent, or KubeVirt's launcher. */
export interface Freezer {
  /** Rejects with a user-facing message; with a {@link FreezeRefusal} if the guest is unchanged. */
  freeze(): Promise<void>;
  /** Resolves when the file systems are thawed for certain, with whether they were frozen until then. */
  thaw(): Promise<boolean>;
  close(): void;
}

/** A freeze was refused before it touched the guest, so the guest is as it was. */
export class FreezeRefusal extends Failure<{ readonly code: "NotFrozen" }> {
  constructor(message: string) {
    super({ code: "NotFrozen" }, message);
  }
}

export type FreezeSessionOptions = {
  readonly freezer: Freezer;
  readonly report: (update: FreezeUpdate) => void;
  /** Called when nothing is left to do. */
  readonly onDone: () => void;
};

/** The time that the guest agent gives VSS. The engine requests a thaw earlier if the RPO does not allow that much. */
const FREEZE_TIMEOUT_MS = 60_000;
/** The longest time that file systems stay frozen: Windows thaws by itself after 10 s. */
const FROZEN_MS_MAX = 8_000;
const RETRY_MS = 1_000;
/**
 * How long a thaw is retried for a guest that may or may not be frozen. For a guest that is known to be frozen it is
 * retried until it succeeds.
 */
const THAW_RETRY_MS_MAX = 600_000;

export class FreezeSession {
  readonly #options: FreezeSessionOptions;
  #state: "freezing" | "frozen" | "thawing" = "freezing";
  #timer: NodeJS.Timeout | undefined;

  constructor(options: FreezeSessionOptions) {
    this.#options = options;
  }

  /** The initial request: `thaw` is for a guest that may have been left frozen. */
  start(request: FreezeRequest): void {
    if (request === "freeze") {
      void this.#freeze();
    } else {
      this.thaw();
    }
  }

  /** Also called when the process that asked for the freeze is gone. `reason` is given if the freeze is cut short. */
  thaw(reason = ""): void {
    const before = this.#state;
    if (before === "thawing") {
      return;
    }
    this.#state = "thawing";
    clearTimeout(this.#timer);
    if (before === "freezing") {
      // Report immediately: the guest is not frozen yet, and may never be.
      this.#options.report({ tag: "thawed", why: reason === "" ? "they were not frozen yet" : reason });
      void this.#thaw(monotonicMs() + THAW_RETRY_MS_MAX).then(() => this.#end());
      return;
    }
    void this.#thaw(Infinity).then((wasFrozen) => {
      this.#options.report({
        tag: "thawed",
        why: reason === "" && !wasFrozen ? "the guest has thawed them by itself" : reason,
      });
      this.#end();
    });
  }

  #end(): void {
    this.#options.freezer.close();
    this.#options.onDone();
  }

  async #freeze(): Promise<void> {
    const { freezer, report } = this.#options;
    this.#timer = setTimeout(
      () => this.thaw(`they were not frozen within ${FREEZE_TIMEOUT_MS / 1000} s`),
      FREEZE_TIMEOUT_MS,
    );
    try {
      await freezer.freeze();
    } catch (error) {
      if (!(error instanceof FreezeRefusal)) {
        this.thaw(messageOf(error));
      } else if (this.#state === "freezing") {
        this.#state = "thawing";
        clearTimeout(this.#timer);
        report({ tag: "thawed", why: error.message });
        this.#end();
      }
      return;
    }
    if (this.#state === "freezing") {
      this.#state = "frozen";
      clearTimeout(this.#timer);
      report({ tag: "frozen" });
      this.#timer = setTimeout(
        () => this.thaw(`the recovery point was not taken within ${FROZEN_MS_MAX / 1000} s`),
        FROZEN_MS_MAX,
      );
    }
  }

  /** Returns false if the file systems were thawed already. If QEMU and its socket are gone, nothing is left frozen. */
  async #thaw(untilMs: number): Promise<boolean> {
    const { freezer } = this.#options;
    for (;;) {
      try {
        return await freezer.thaw();
      } catch (error) {
        if (isGone(error) || monotonicMs() >= untilMs) {
          return false;
        }
        await sleep(RETRY_MS);
      }
    }
  }
}

/** Nobody listens on the socket any more. */
const isGone = (error: unknown): boolean =>
  ["ENOENT", "ECONNREFUSED", "ENOTDIR"].includes((error as NodeJS.ErrnoException).code ?? "");
