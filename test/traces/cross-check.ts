/**
 * Invariants across all traces of one guest, covering both sides and all successive engines:
 *
 * - each version of the record is one and the same wherever it was seen, each term has one owner;
 * - no term is activated twice;
 * - output passes freely only under a record that names the node and says Stale;
 * - what was released had been acknowledged to the primary, and the standby had sent that acknowledgement;
 * - output passes under a lease only in a HighAvailability session, from the end of its resync; when such a session
 *   that may be in sync is lost, output is buffered and the guest paused before the quorum request;
 * - epochs of a process and of a session only grow;
 * - a takeover at an epoch lies at or after every release of that session, and no later session of the same engine released
 *   anything before it.
 */
import type { Message } from "../../src/replication/core/messages.ts";
import type { QuorumRecord } from "../../src/replication/core/quorum-record.ts";
import type { Side } from "../../src/replication/core/side-state.ts";
import type { TraceStep } from "./replay.ts";

type Activation = { readonly session: string; readonly epoch: number; readonly term: number; readonly where: string };
type Opening = { readonly term: number; readonly node: string; readonly where: string };

export class CrossCheck {
  readonly problems: string[] = [];
  processes = 0;
  releases = 0;
  leases = 0;
  acks = 0;
  readonly #records = new Map<number, QuorumRecord>();
  readonly #owners = new Map<number, string>();
  readonly #activations: Activation[] = [];
  readonly #openings: Opening[] = [];
  /** Highest epoch of each session: released by the primary, acknowledged by the standby. */
  readonly #released = new Map<string, number>();
  readonly #ackSent = new Map<string, number>();
  /** Sessions in which a process was killed: it may have done a little more than it wrote. */
  readonly #openEnded = new Set<string>();
  // State of the current process, by session.
  #epochs = new Map<string, number>();
  #ackReceived = new Map<string, number>();
  #where = "";

  get takeovers(): number {
    return this.#activations.length;
  }

  get terms(): number {
    return this.#owners.size;
  }

  begin(where: string): void {
    this.processes += 1;
    this.#where = where;
    this.#epochs = new Map();
    this.#ackReceived = new Map();
  }

  addStep(step: TraceStep): void {
    this.#checkRecord(step);
    this.#checkEpochs(step);
    const { event } = step;
    if (event.tag === "received" && isAcknowledgement(event.message)) {
      this.acks += 1;
      raise(this.#ackReceived, event.message.session, event.message.epoch);
    }
    this.#checkEffects(step);
  }

  end(last: Side): void {
    const { state } = last;
    if (state.tag !== "ended" && "session" in state) {
      this.#openEnded.add(state.session);
    }
  }

  /** Runs the checks that need all traces. */
  finish(): void {
    for (const { term, node, where } of this.#openings) {
      const owner = this.#owners.get(term);
      if (owner !== undefined && owner !== node) {
        this.problems.push(`${where}: output passes freely in term ${term}, which belongs to ${owner}`);
      }
    }
    for (const [session, released] of this.#released) {
      const sent = this.#ackSent.get(session);
      if (sent !== undefined && !this.#openEnded.has(session) && released > sent) {
        this.problems.push(`epoch ${released} of ${session} was released, the standby acknowledged only ${sent}`);
      }
    }
    this.#checkActivations();
  }

  #report(problem: string): void {
    this.problems.push(`${this.#where}: ${problem}`);
  }

  #checkRecord({ event }: TraceStep): void {
    const record = recordIn(event);
    if (record === null || record === undefined) {
      return;
    }
    const known = this.#records.get(record.version);
    if (known !== undefined && !isSameRecord(known, record)) {
      this.#report(`version ${record.version} of the record differs from what another engine received`);
    }
    this.#records.set(record.version, record);
    const owner = this.#owners.get(record.term);
    if (owner !== undefined && owner !== record.owner) {
      this.#report(`term ${record.term} has two owners, ${owner} and ${record.owner}`);
    }
    this.#owners.set(record.term, record.owner);
  }

  #checkEpochs({ event, before, side }: TraceStep): void {
    if (side.epoch < before.epoch) {
      this.#report(`the epoch went back from ${before.epoch} to ${side.epoch}`);
    }
    if (event.tag === "captured" || event.tag === "epochHeld") {
      const last = this.#epochs.get(event.session) ?? 0;
      if (event.epoch <= last) {
        this.#report(`epoch ${event.epoch} of ${event.session} comes after ${last}`);
      }
      this.#epochs.set(event.session, event.epoch);
    }
  }

  #checkEffects(step: TraceStep): void {
    const { state } = step.side;
    for (const effect of step.effects) {
      switch (effect.tag) {
        case "releaseOutput":
          this.#checkRelease(step, effect.throughEpoch);
          break;
        case "openOutput":
          this.#checkOpening(step);
          break;
        case "leaseOutput":
          this.#checkLease(step);
          break;
        case "askQuorum":
          this.#checkQuorumRequest(step);
          break;
        case "activate":
          if ("session" in state) {
            const { epoch, term } = effect;
            this.#activations.push({ session: state.session, epoch, term, where: this.#where });
          }
          break;
        case "send":
          if (isAcknowledgement(effect.message)) {
            raise(this.#ackSent, effect.message.session, effect.message.epoch);
          }
          break;
        default:
          break;
      }
    }
  }

  #checkLease({ before: { state } }: TraceStep): void {
    this.leases += 1;
    if (state.tag !== "syncing" || state.mode !== "HighAvailability" || state.held) {
      this.#report(`output passes by a lease in ${state.tag}, which is not the end of a resync in HighAvailability`);
    }
  }

  #checkQuorumRequest({ before: { state }, effects }: TraceStep): void {
    const mayBeInSync = state.tag === "declaring" ? state.requested : ["protected", "handingOver"].includes(state.tag);
    const isLeased = "mode" in state && state.mode === "HighAvailability" && mayBeInSync;
    const requestsRunAlone = effects.some(
      (effect) => effect.tag === "askQuorum" && effect.request.change.tag === "runAlone",
    );
    if (!isLeased || !requestsRunAlone) {
      return;
    }
    const order = effects.map(({ tag }) => tag);
    const before = order.slice(0, order.indexOf("askQuorum"));
    if (!before.includes("holdOutput") || !before.includes("pauseGuest")) {
      this.#report(`the quorum is asked after a loss in ${state.tag} while the guest runs and its output passes`);
    }
  }

  #checkRelease({ before }: TraceStep, throughEpoch: number): void {
    const session = "session" in before.state ? before.state.session : undefined;
    this.releases += 1;
    if (session === undefined || throughEpoch > (this.#ackReceived.get(session) ?? 0)) {
      this.#report(`epoch ${throughEpoch} was released before its acknowledgement came`);
    } else {
      raise(this.#released, session, throughEpoch);
    }
  }

  #checkOpening({ before, event, side }: TraceStep): void {
    const { record, node } = side;
    if (event.tag === "activated" && "term" in before.state && (record?.term ?? 0) < before.state.term) {
      // After a hand-over it may have learned the term from the primary before reading the record.
      this.#openings.push({ term: before.state.term, node, where: this.#where });
    } else if (record?.owner !== node || record.peerState !== "Stale") {
      this.#report("output passes freely under a record that does not allow it");
    }
  }

  #checkActivations(): void {
    const terms = new Set<number>();
    for (const { session, epoch, term, where } of this.#activations) {
      if (terms.has(term)) {
        this.problems.push(`${where}: term ${term} is activated twice`);
      }
      terms.add(term);
      for (const [other, released] of this.#released) {
        if (other === session && released > epoch) {
          this.problems.push(`${where}: takeover at epoch ${epoch} of ${session}, ${released} had been released`);
        }
        if (isLater(other, session)) {
          this.problems.push(`${where}: takeover with ${session}, the primary had released output of ${other}`);
        }
      }
    }
  }
}

function recordIn(event: TraceStep["event"]): QuorumRecord | null | undefined {
  if (event.tag === "recordRead") {
    return event.record;
  }
  return event.tag === "quorumAnswered" && "record" in event.outcome ? event.outcome.record : undefined;
}

function isSameRecord(one: QuorumRecord, other: QuorumRecord): boolean {
  const keys = ["guest", "term", "owner", "peer", "peerState", "epoch", "lastRequestId"] as const;
  return keys.every((key) => one[key] === other[key]);
}

function raise(highest: Map<string, number>, session: string, epoch: number): void {
  highest.set(session, Math.max(epoch, highest.get(session) ?? 0));
}

/** Compares sessions (`term.nonce.count`) of one engine in one term. */
function isLater(one: string, other: string): boolean {
  const [term, nonce, count] = splitSession(one);
  const [otherTerm, otherNonce, otherCount] = splitSession(other);
  return term === otherTerm && nonce === otherNonce && Number(count) > Number(otherCount);
}

function splitSession(session: string): readonly [string, string, string] {
  const first = session.indexOf(".");
  const last = session.lastIndexOf(".");
  return [session.slice(0, first), session.slice(first + 1, last), session.slice(last + 1)];
}

/** Acknowledgements are cumulative, and `resumed` repeats the latest one on the new link. */
function isAcknowledgement(message: Message): message is Extract<Message, { tag: "ack" | "resumed" }> {
  return message.tag === "ack" || message.tag === "resumed";
}
