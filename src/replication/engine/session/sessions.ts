/**
 * Session manager: holds this side's endpoint of the current replication session. There is at most one at a time, and
 * events of an earlier session are ignored.
 *
 * The endpoints are replication.ts and reception.ts (see session-endpoints.ts); the simulator has its own.
 */
import type { StandbyPosition, SyncBasis } from "../../core/messages.ts";
import type { EffectOf, EffectHandlers, Side, SideEvent } from "../../core/side-state.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { linkOf, sessionOf, stateName } from "../guest/side-predicates.ts";
import type { FirstCopy } from "./first-copy.ts";
import type { Reception } from "./reception.ts";
import type { Replication, ReplicationEvents } from "./replication.ts";
import type { ResyncWatch } from "./resync-progress.ts";

export type PrimaryEndpoint = Pick<
  Replication,
  "session" | "startEpochs" | "startWrites" | "captureFinal" | "release" | "end" | "settle"
> & { readonly copies: Pick<FirstCopy, "copy" | "copyMemory" | "leftBytes"> };

export type StandbyEndpoint = Pick<Reception, "commit" | "discardStaged" | "end" | "isBootOnly" | "isTorn">;

export type PrimaryEvents = Pick<ReplicationEvents, "onCounted" | "onCopied" | "onCaptured" | "onBroken">;
export type StandbyEvents = {
  readonly onEpochReceived: (epoch: number) => void;
  readonly onFailed: (why: string) => void;
};

/** A session, and the link that it begins on. */
export type SessionStart = { readonly session: string; readonly link: string };

/** Factory of session endpoints, for an engine or for the simulator. */
export type SessionEndpoints<Primary, Standby> = {
  /** Returns a function that opens the primary's end; undefined when there is nothing to copy, or the link is down by now. */
  readonly preparePrimary: (start: SessionStart, events: PrimaryEvents) => (() => Primary) | undefined;
  /** Resolves when a copy may begin: every write of the guest is seen from then on. */
  readonly waitUntilReady: () => Promise<void>;
  /** Resolves when another copy may be tried. */
  readonly onCopyFailed: (error: unknown) => Promise<void>;
  /** Sends everything from epoch `from` on over another link. If that is down, the state machine gets an event. */
  readonly resume: (end: Primary, link: string, from: number) => void;
  /** Opens the standby's end; undefined when there is no QEMU to write to, or the link is down by now. */
  readonly openStandby: (start: SessionStart, ram: SyncBasis, events: StandbyEvents) => Standby | undefined;
  /** Saves the held checkpoint for the next engine, which finds this QEMU waiting. */
  readonly saveHolding: (holding: StandbyPosition) => Promise<void>;
  readonly closeLink: (link: string) => void;
};

export type SessionsOptions<Primary, Standby> = {
  readonly endpoints: SessionEndpoints<Primary, Standby>;
  readonly log: Log;
  readonly resync: ResyncWatch;
  /** User-facing problems, by component. */
  readonly problems: Map<string, string>;
  readonly side: () => Side;
  readonly post: (event: SideEvent) => void;
};

const FULL: SyncBasis = { tag: "full" };

export class Sessions<Primary extends PrimaryEndpoint = Replication, Standby extends StandbyEndpoint = Reception> {
  readonly #options: SessionsOptions<Primary, Standby>;
  #replication: Primary | undefined;
  #reception: Standby | undefined;
  #lastReception: Standby | undefined;
  /** Resolves when the previous session has marked everything that the standby is missing. */
  #settled: Promise<void> = Promise.resolve();

  constructor(options: SessionsOptions<Primary, Standby>) {
    this.#options = options;
  }

  readonly performers: Pick<
    EffectHandlers,
    | "beginSync"
    | "copyMemory"
    | "startEpochs"
    | "captureFinal"
    | "releaseOutput"
    | "resumeStream"
    | "endSession"
    | "beginReceiving"
    | "commitEpoch"
    | "discardStaged"
    | "keepHolding"
  > = {
    beginSync: (effect) => {
      void this.#beginSync(effect);
    },
    copyMemory: ({ session }) => this.#copyMemory(session),
    startEpochs: ({ first }) => this.#startEpochs(first),
    captureFinal: () => this.#replication?.captureFinal(),
    releaseOutput: ({ throughEpoch }) => this.#replication?.release(throughEpoch),
    resumeStream: ({ session, link, from }) => {
      if (this.#replication?.session === session) {
        this.#options.endpoints.resume(this.#replication, link, from);
      }
    },
    endSession: ({ session, acked }) => {
      if (this.#replication?.session === session) {
        this.#endReplication(acked);
      }
    },
    beginReceiving: (effect) => this.#beginReceiving(effect),
    commitEpoch: ({ epoch }) => this.#reception?.commit(epoch),
    discardStaged: () => this.#reception?.discardStaged(),
    keepHolding: ({ session, epoch }) => {
      void this.#saveHolding({ session, epoch });
    },
  };

  /** The primary's endpoint. */
  get replication(): Primary | undefined {
    return this.#replication;
  }

  /** The standby's endpoint. */
  get reception(): Standby | undefined {
    return this.#reception;
  }

  /** The state from which a takeover would resume. It outlives its session. */
  get lastReception(): Standby | undefined {
    return this.#lastReception;
  }

  /** Samples the progress of the current copy. Call periodically. */
  observe(): void {
    if (this.#replication !== undefined && ["syncing", "handingOver"].includes(stateName(this.#options.side()))) {
      this.#options.resync.observe(this.#replication.copies.leftBytes);
    }
  }

  /** Reports the current session as failed to the state machine, which ends it. */
  fail(): void {
    if (this.#replication !== undefined) {
      this.#options.post({ tag: "sessionFailed", session: this.#replication.session });
    }
  }

  /** Ends the reception: the guest runs on what was received, or its QEMU is released. */
  endReception(): void {
    this.#reception?.end();
    this.#reception = undefined;
  }

  /** Ends whatever session there is, because QEMU is released. */
  endAll(): void {
    this.#endReplication(0);
    this.endReception();
  }

  async #beginSync({ session, link, ram, disks }: EffectOf<"beginSync">): Promise<void> {
    const { endpoints, resync, log, problems } = this.#options;
    const open = endpoints.preparePrimary({ session, link }, this.#createEvents(session));
    if (open === undefined) {
      endpoints.closeLink(link);
      return;
    }
    resync.resetPercent();
    try {
      await this.#settled;
      await endpoints.waitUntilReady(); // This comes last, because a mirror may be lost during any other wait.
      if (sessionOf(this.#options.side()) !== session) {
        return;
      }
      this.#replication = open();
      const { copies } = this.#replication;
      resync.begin();
      const copied = resync.isFullRequested ? copies.copy(FULL, FULL) : copies.copy(ram, disks);
      resync.start(copies.leftBytes);
      await copied;
    } catch (error) {
      log.warn({ error, session }, "the copy to the standby failed");
      problems.set("sync", error instanceof Error ? error.message : String(error));
      await endpoints.onCopyFailed(error);
      endpoints.closeLink(link);
    }
  }

  #createEvents(session: string): PrimaryEvents {
    const { resync, post, problems } = this.#options;
    return {
      onCounted: () => resync.start(this.#replication?.copies.leftBytes ?? 0),
      onCopied: () => {
        resync.onCopied();
        problems.delete("sync");
        post({ tag: "copied", session });
      },
      onCaptured: (epoch, final) => {
        resync.onCaptured();
        post({ tag: "captured", session, epoch, final });
      },
      onBroken: () => {
        post({ tag: "sessionFailed", session });
      },
    };
  }

  #startEpochs(first: number): void {
    const { state } = this.#options.side();
    if ("mode" in state && state.mode === "HighAvailability") {
      this.#replication?.startWrites(first);
    } else {
      this.#replication?.startEpochs(first);
    }
  }

  #copyMemory(session: string): void {
    const { log, problems, resync } = this.#options;
    this.#replication?.copies.copyMemory().catch((error: unknown) => {
      log.warn({ error, session }, "the VM's memory could not be copied");
      problems.set("sync", error instanceof Error ? error.message : String(error));
      this.fail();
    });
    resync.start(this.#replication?.copies.leftBytes ?? 0);
  }

  #endReplication(acked: number): void {
    const replication = this.#replication;
    replication?.end(acked);
    this.#replication = undefined;
    this.#settled = replication?.settle() ?? this.#settled;
  }

  async #saveHolding(holding: StandbyPosition): Promise<void> {
    const { endpoints, log, post } = this.#options;
    this.endReception(); // Nothing is written from here on.
    try {
      if (this.#lastReception?.isTorn !== true) {
        await endpoints.saveHolding(holding);
      }
    } catch (error) {
      log.warn({ error }, "cannot save the held checkpoint; the next engine needs a full copy");
    }
    post({ tag: "holdingKept" });
  }

  #beginReceiving({ session, ram }: EffectOf<"beginReceiving">): void {
    const { endpoints, log, post, side } = this.#options;
    const link = linkOf(side());
    this.#lastReception?.end();
    const events: StandbyEvents = {
      onEpochReceived: (epoch) => {
        post({ tag: "epochHeld", session, epoch });
      },
      onFailed: (reason) => {
        log.error({ reason }, "cannot apply the data from the primary");
        post({ tag: "applyFailed", session, reason });
      },
    };
    const reception = link === null ? undefined : endpoints.openStandby({ session, link }, ram, events);
    if (reception !== undefined) {
      this.#reception = reception;
      this.#lastReception = reception;
    }
  }
}
