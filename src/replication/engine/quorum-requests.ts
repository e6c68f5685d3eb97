/** Quorum client of one side: sends its requests, and posts every response to the state machine as an event. */
import { isPrimary } from "../core/side.ts";
import type { ForceOwnerRequest } from "../core/assignment.ts";
import type { QuorumRecord, QuorumRequest, QuorumName } from "../core/quorum-record.ts";
import { findRecordConflict, type Generation } from "../core/generation.ts";
import type { EffectHandlers, Side, SideEvent } from "../core/side-state.ts";
import { step } from "../core/side.ts";
import type { QuorumReading, RequestOutcome } from "../quorum/client/quorum-connection.ts";
import type { QuorumSelector } from "../quorum/client/quorum-selector.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { CutOffGuard } from "./cut-off-guard.ts";

export type QuorumRequestsOptions = {
  readonly guest: string;
  readonly peerNode: string;
  readonly quorums: Pick<QuorumSelector, "submit" | "read" | "move" | "force">;
  readonly cutOffGuard?: CutOffGuard;
  readonly log: Log;
  readonly side: () => Side;
  readonly storeGeneration: (generation: Generation | undefined) => Promise<void>;
  readonly post: (event: SideEvent) => void;
  /** User-facing problems, by component. */
  readonly problems: Map<string, string>;
};

type SentOverride = { readonly override: Omit<ForceOwnerRequest, "term">; readonly onGranted: () => void };

/** A settled primary sends no requests, so only polling finds a record that was lost, restored or overridden. */
const POLL_TICKS = 10;
const POLLED_STATES: ReadonlySet<string> = new Set(["alone", "syncing", "protected"]);
/** A standby's state machine reads no record without its QEMU, or while a primary keeps connecting. */
const WAITING_POLL_TICKS = 3;
const RESPONSE_TICKS = 5;

export class QuorumRequests {
  readonly #options: QuorumRequestsOptions;
  /** Requests since the last one that was decided. */
  #attempts = 0;
  #undecidedReason: string | undefined;
  /** An override whose response was lost. A later record shows whether it was applied. */
  #unanswered: SentOverride | undefined;
  #ticks = 0;
  #isPolling = false;
  #respondedAtTick = -Infinity;

  constructor(options: QuorumRequestsOptions) {
    this.#options = options;
  }

  readonly performers: Pick<EffectHandlers, "readRecord"> = {
    readRecord: () => {
      void this.#readRecord();
    },
  };

  /** The reason why the last request was not decided. */
  get undecidedReason(): string | undefined {
    return this.#undecidedReason;
  }

  /** False if the last read or request got no response, or is too long ago. */
  get hasResponded(): boolean {
    return this.#ticks - this.#respondedAtTick <= RESPONSE_TICKS;
  }

  /** Returns the number of failed requests since the last response, and increments it. */
  countAttempt(): number {
    this.#attempts += 1;
    return this.#attempts - 1;
  }

  async request(request: QuorumRequest): Promise<void> {
    const { cutOffGuard, side, log, post } = this.#options;
    const blocker = cutOffGuard?.findBlocker(request.change, side());
    if (blocker === undefined) {
      return this.#submit(request);
    }
    if (blocker !== this.#undecidedReason) {
      log.warn({ change: request.change.tag }, blocker);
    }
    this.#undecidedReason = blocker;
    post({ tag: "quorumAnswered", requestId: request.requestId, outcome: { tag: "unreachable" } });
  }

  async #submit(request: QuorumRequest): Promise<void> {
    const outcome = await this.#options.quorums.submit(request);
    const isDecided = outcome.tag === "granted" || outcome.tag === "refused";
    this.#respondedAtTick = isDecided ? this.#ticks : -Infinity;
    if (isDecided) {
      this.#resetBackoff();
    }
    this.#undecidedReason = isDecided ? undefined : formatUndecided(outcome);
    this.#checkForOverride(isDecided ? outcome.record : undefined);
    const eventOutcome = isDecided ? outcome : { tag: outcome.tag };
    const event = { tag: "quorumAnswered", requestId: request.requestId, outcome: eventOutcome } as const;
    // The generation must be durable before the VM runs alone. A takeover waits for that while it activates the VM.
    if (outcome.tag === "granted" && request.change.tag !== "takeOver") {
      await this.#options.storeGeneration(step(this.#options.side(), event).side.generation);
    }
    this.#options.post(event);
  }

  /** Call this once a second. */
  tick(): void {
    const side = this.#options.side();
    this.#ticks += 1;
    this.#options.cutOffGuard?.tick(side);
    const isDue = awaitsOverride(side) || (this.#ticks % POLL_TICKS === 0 && POLLED_STATES.has(side.state.tag));
    const isOverdue = side.state.tag === "waiting" && this.#ticks - this.#respondedAtTick >= WAITING_POLL_TICKS;
    if ((isDue || isOverdue) && !this.#isPolling) {
      void this.#poll();
    }
  }

  async #poll(): Promise<void> {
    this.#isPolling = true;
    await this.#read((reading) => {
      if (reading.tag === "read" && isPollRelevant(this.#options.side(), reading.record ?? null)) {
        this.#postRecord(reading.record);
      }
    });
    this.#isPolling = false;
  }

  /** A record counts as outdated only if the read began after the generation was reached. */
  async #read(onReading: (reading: QuorumReading) => void): Promise<void> {
    const { quorums, guest, side } = this.#options;
    const before = side().generation;
    const reading = await quorums.read(guest);
    this.#respondedAtTick = reading.tag === "read" ? this.#ticks : -Infinity;
    const { generation, node } = side();
    const isBehind =
      reading.tag === "read" && findRecordConflict(generation, reading.record ?? null, node) !== undefined;
    if (isBehind && generation !== before) {
      await this.#read(onReading);
    } else {
      onReading(reading);
    }
  }

  #postRecord(record: QuorumRecord | undefined): void {
    this.#checkForOverride(record);
    this.#options.post({ tag: "recordRead", record: record ?? null });
  }

  async #readRecord(): Promise<void> {
    await this.#read((reading) => {
      if (reading.tag === "read") {
        this.#resetBackoff();
        this.#postRecord(reading.record);
      } else {
        this.#options.post({ tag: "recordUnread" });
      }
    });
  }

  /** A conflict lasts until a person acts, so its retries back off as if the quorum did not answer. */
  #resetBackoff(): void {
    if (this.#options.side().recordConflict === undefined) {
      this.#attempts = 0;
    }
  }

  /** Switches the active quorum. The record is read in any case, so that the next request is made on its new version. */
  async move(to: QuorumName): Promise<void> {
    const { quorums, guest, log } = this.#options;
    const error = await quorums.move(guest, to);
    log[error === undefined ? "info" : "warn"]({ to }, error ?? `the ${to} quorum is active`);
    await this.#read((reading) => {
      if (reading.tag === "read" && reading.record !== undefined) {
        this.#postRecord(reading.record);
      }
    });
  }

  /**
   * Records a manual override in the quorum. The state machine then acts as on any record: the owner boots the guest,
   * or resumes from the state that it holds. `onGranted` is called before the state machine gets the event, even if
   * only a later record shows that the override was applied.
   */
  async force(request: ForceOwnerRequest, onGranted: () => void): Promise<void> {
    const { quorums, guest, peerNode, log, post, problems, side } = this.#options;
    const { term: reportedTerm, hasOtherVolumes = false, ...audit } = request;
    const { generation } = side();
    const basis = hasOtherVolumes ? undefined : this.#readBasis();
    const override = basis === undefined ? audit : { ...audit, basis };
    const term = Math.max(reportedTerm, generation?.term ?? 0);
    const outcome = await quorums.force(guest, { tag: "force", peer: peerNode, term, override });
    if (outcome.tag === "granted") {
      this.#applyOverride({ override, onGranted }, outcome.record);
      post({ tag: "recordRead", record: outcome.record });
      return;
    }
    if (outcome.tag === "unknown") {
      this.#unanswered = { override, onGranted };
      problems.set("override", `it is not known yet whether the override was recorded: ${outcome.why}`);
      log.error({ override, outcome }, "the quorum has not answered the override");
      return;
    }
    const why = outcome.tag === "unreachable" ? outcome.failure.message : outcome.tag;
    problems.set("override", `the override was not recorded: ${why}`);
    log.error({ override, outcome }, "the override was not recorded");
  }

  /** The generation of a primary that its peer has refused may not show what it lacks. Without a basis, that peer is retired. */
  #readBasis(): Side["generation"] {
    const side = this.#options.side();
    const isRefused = this.#options.problems.has("generation") && isPrimary(side) && side.isRefusing !== true;
    return isRefused ? undefined : side.generation;
  }

  #checkForOverride(record: QuorumRecord | undefined): void {
    const sent = this.#unanswered;
    if (sent === undefined || record?.override === undefined) {
      return;
    }
    // In a later term the other side may have run the guest, so the user's decision about the disks is out of date.
    const isCurrent = record.override.term === record.term && record.owner !== this.#options.peerNode;
    if (isCurrent && record.override.at === sent.override.at) {
      this.#applyOverride(sent, record);
    }
  }

  #applyOverride({ override, onGranted }: SentOverride, record: QuorumRecord): void {
    this.#unanswered = undefined;
    onGranted();
    this.#options.problems.delete("override");
    this.#options.log.warn({ override, record }, "this replica now owns the VM by manual override");
  }
}

const awaitsOverride = ({ recordConflict, isUnbootable, state }: Side): boolean =>
  recordConflict !== undefined || isUnbootable === true || state.tag === "diverged";

/** If a request has been sent meanwhile, its response brings the record. */
function isPollRelevant(side: Side, record: QuorumRecord | null): boolean {
  const isChanged = record?.version !== side.record?.version || record?.term !== side.record?.term;
  const isNewer = (record?.version ?? 0) > (side.record?.version ?? 0);
  const isNeeded = side.state.tag === "waiting" ? isNewer : isChanged && POLLED_STATES.has(side.state.tag);
  return awaitsOverride(side) || (isNeeded && side.ask === null);
}

function formatUndecided(outcome: Extract<RequestOutcome, { tag: "unreachable" | "unknown" }>): string {
  return outcome.tag === "unreachable" ? outcome.failure.message : outcome.why;
}
