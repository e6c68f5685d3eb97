/**
 * GuestPair status writer. It writes this node's entry of `sides` by server-side apply under its own field manager, so
 * that the two agents never overwrite each other.
 *
 * agent/core/side-status.ts decides when to write. A failed write is retried with backoff and always with the current
 * state. Nothing is queued, so after an hour's outage the API server gets one write per guest. Fields unknown to the
 * CRD of an earlier release are omitted (platform/kube/crd-compatibility.ts).
 */
import { type GuestPairStatus } from "../api/guest-pair.ts";
import { type PairObject } from "./core/pair-assignment.ts";
import { blocksRollback } from "./core/rollback.ts";
import { decideWrite, isPassing, planSideStatus, type SideStatus, type SideView } from "./core/side-status.ts";
import { stepTakeover, type NotedTakeover, type TakeoverTrack } from "../cluster/core/faults/takeover-track.ts";
import { SchemaFit } from "../platform/kube/crd-compatibility.ts";
import { type EngineTransition } from "../replication/core/assignment.ts";
import { PROTOCOL_VERSION } from "../replication/core/messages.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import { type Log } from "../platform/telemetry/log.ts";
import { type GuestStatus } from "./guest-status.ts";

/** The part of an object that is applied. */
export type AppliedStatus = {
  readonly apiVersion: string;
  readonly kind: "GuestPair";
  readonly metadata: { readonly namespace: string; readonly name: string };
  readonly status: GuestPairStatus;
};

export type PairReporterOptions = {
  readonly node: string;
  readonly apiVersion: string;
  /** Undefined when the guest is not assigned here any more. */
  readonly readGuest: (guest: string) => GuestStatus | undefined;
  readonly readObject: (guest: string) => PairObject | undefined;
  readonly readTrouble: (guest: string) => string | undefined;
  readonly readFaults: (guest: string) => SideView["faults"];
  /** Rejects if the status was not written. */
  readonly applyStatus: (object: AppliedStatus, fieldManager: string) => Promise<unknown>;
  /** True once {@link readWritten} has data. An earlier write would lose the term, primary and takeovers. */
  readonly isListed: () => boolean;
  /** Returns the status that this node's previous agent wrote. */
  readonly readWritten: (object: PairObject) => SideStatus | undefined;
  /** Called when this agent starts or stops blocking a rollback (agent/core/rollback.ts). Initially it does not block. */
  readonly onBlocksRollback: (isBlocking: boolean) => void;
  readonly log: Log;
};

const RETRY_FIRST_MS = 500;
/** Short enough that, after an API server outage, the status is updated before the node is considered silent. */
const RETRY_LAST_MS = 5_000;

type Reported = {
  written: SideStatus | undefined;
  writtenAtMs: number;
  isWriting: boolean;
  retry: NodeJS.Timeout | undefined;
  retryMs: number;
  /** The time since which the guest's side has been in a transient state. */
  passingSinceMs: number | undefined;
  track: TakeoverTrack;
  takeoversCount: number;
  lastTakeover: (NotedTakeover & { readonly at: string }) | undefined;
};

export class PairReporter {
  readonly #options: PairReporterOptions;
  readonly #guests = new Map<string, Reported>();
  readonly #schemaFit: SchemaFit;
  #isClosed = false;
  #isProtocolTaken = true;
  #isBlockingRollback = false;

  constructor(options: PairReporterOptions) {
    this.#options = options;
    this.#schemaFit = new SchemaFit(options.log);
  }

  /** To be called with every change of state of an engine. */
  noteTransition(guest: string, transition: EngineTransition): void {
    const reported = this.#find(guest);
    const { track, takeover } = stepTakeover(reported.track, transition, monotonicMs());
    reported.track = track;
    if (takeover !== undefined) {
      reported.takeoversCount += 1;
      reported.lastTakeover = { ...takeover, at: new Date().toISOString() };
    }
  }

  /** To be called when the status of a guest may have changed. */
  guestChanged(guest: string): void {
    const status = this.#options.readGuest(guest);
    const object = this.#options.readObject(guest);
    if (this.#isClosed) {
      return;
    }
    this.#lookAtRollback();
    if (status === undefined || object === undefined) {
      clearTimeout(this.#guests.get(guest)?.retry);
      this.#guests.delete(guest);
      return;
    }
    const reported = this.#find(guest);
    if (!reported.isWriting && reported.retry === undefined && this.#options.isListed()) {
      this.#look(guest, { reported, status, object });
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const { retry } of this.#guests.values()) {
      clearTimeout(retry);
    }
  }

  #lookAtRollback(): void {
    const { readGuest, onBlocksRollback } = this.#options;
    const isProtocolTaken = this.#isProtocolTaken;
    // This runs for every report, so all guests are read only during a rollback.
    const guests = isProtocolTaken ? [] : [...this.#guests.keys()];
    const reports = guests.flatMap((guest) => readGuest(guest)?.report ?? []);
    const isBlocking = blocksRollback({ protocol: PROTOCOL_VERSION, isProtocolTaken, reports });
    if (isBlocking !== this.#isBlockingRollback) {
      this.#isBlockingRollback = isBlocking;
      onBlocksRollback(isBlocking);
    }
  }

  #look(guest: string, { reported, status, object }: Seen): void {
    reported.written ??= this.#options.readWritten(object);
    const { node, readTrouble, readFaults } = this.#options;
    const view = {
      ...status,
      node,
      observedGeneration: object.generation,
      recoveryObjectiveSeconds: object.recoveryObjectiveSeconds,
      trouble: readTrouble(guest) ?? status.trouble,
      faults: readFaults(guest),
      takeovers: {
        count: reported.takeoversCount,
        last: reported.lastTakeover,
      },
    };
    const side = planSideStatus(view, reported.written, new Date().toISOString());
    const nowMs = monotonicMs();
    // Rechecked with the engine's next report at the latest, a second later.
    reported.passingSinceMs = isPassing(side) ? (reported.passingSinceMs ?? nowMs) : undefined;
    const decision = decideWrite(side, reported.written, {
      sinceMs: nowMs - reported.writtenAtMs,
      passingMs: nowMs - (reported.passingSinceMs ?? nowMs),
    });
    if (decision !== "no") {
      void this.#write(guest, reported, {
        object,
        side,
        takeoversCount: reported.takeoversCount,
      });
    }
  }

  async #write(guest: string, reported: Reported, { object, side, takeoversCount }: Written): Promise<void> {
    const { node, apiVersion, applyStatus, log } = this.#options;
    const { namespace, name } = object;
    reported.isWriting = true;
    try {
      const status = { sides: [side] };
      const intent: AppliedStatus = { apiVersion, kind: "GuestPair", metadata: { namespace, name }, status };
      await this.#schemaFit.apply(intent, async (fitted) => {
        await applyStatus(fitted, `twinrun-agent-${node}`);
        this.#isProtocolTaken = fitted.status.sides?.[0]?.protocol !== undefined;
      });
      reported.written = side;
      reported.writtenAtMs = monotonicMs();
      reported.takeoversCount -= takeoversCount;
      reported.retryMs = RETRY_FIRST_MS;
    } catch (error) {
      // The backoff limits this to once in 5 s, and it reveals API server and permission errors.
      log.warn({ error, guest }, "the status was not written; trying again later");
      this.#planRetry(guest, reported);
    } finally {
      reported.isWriting = false;
    }
    this.guestChanged(guest); // The status may have changed during the write.
  }

  #planRetry(guest: string, reported: Reported): void {
    reported.retry = setTimeout(() => {
      reported.retry = undefined;
      this.guestChanged(guest);
    }, reported.retryMs);
    reported.retryMs = Math.min(RETRY_LAST_MS, reported.retryMs * 2);
  }

  #find(guest: string): Reported {
    const known = this.#guests.get(guest);
    if (known !== undefined) {
      return known;
    }
    const reported: Reported = {
      written: undefined,
      writtenAtMs: -Infinity,
      isWriting: false,
      retry: undefined,
      retryMs: RETRY_FIRST_MS,
      passingSinceMs: undefined,
      track: null,
      takeoversCount: 0,
      lastTakeover: undefined,
    };
    this.#guests.set(guest, reported);
    return reported;
  }
}

type Seen = {
  readonly reported: Reported;
  readonly status: GuestStatus;
  readonly object: PairObject;
};
type Written = {
  readonly object: PairObject;
  readonly side: SideStatus;
  readonly takeoversCount: number;
};
