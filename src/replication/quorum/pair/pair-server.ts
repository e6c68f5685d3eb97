/**
 * State machine of one server of a pair store. It has no I/O: the clock, the disk, the links and the witness are
 * passed in, so that the simulator runs this code.
 *
 * The rules change the copy in memory, and one write at a time makes it durable. Only the durable copy is sent or used
 * to answer, so a crash forgets nothing that anybody has seen. A server whose disk hangs counts as silent, and it
 * claims only after a write has shown that it could store the grant.
 */
import { encodeTime } from "../../../lib/encode-time.ts";
import type { PairStoreReport } from "../../core/pair-store-report.ts";
import {
  acceptGrant,
  forceSole,
  isForcedSole,
  isPartner,
  mayClaimView,
  mayServe,
  mergeCopy,
  type PairCopy,
  receiveCopy,
} from "./pair-copy.ts";
import type { PairMessage, PairOperation, PairRecords } from "./pair-message.ts";
import { type OperationContext, PairOperations, type PairOutcome } from "./pair-operations.ts";
import { decideView, isClaimDue, type OwnerCounts } from "./pair-policy.ts";
import { mergeRecords } from "./record-merge.ts";
import type { ViewClaim, Witness } from "./witness.ts";

type Copy = PairCopy<PairRecords>;

/** No callback may be called synchronously. */
export type PairServerOptions = {
  readonly node: string;
  /** Random for each process. */
  readonly session: string;
  /** The durable copy. */
  readonly copy: Copy;
  readonly witness: Pick<Witness, "kind" | "id">;
  readonly nowMs: () => number;
  /** Sends on every link. */
  readonly send: (message: PairMessage) => void;
  /** Makes the copy durable, retrying until it is. Without a copy, it only tests the disk. */
  readonly write: (copy: Copy | undefined, onWritten: () => void) => void;
  readonly claim: (claim: ViewClaim, onDecided: (isGranted: boolean) => void) => void;
};

export type PairServerStatus = Pick<
  PairStoreReport,
  "standing" | "leader" | "view" | "isPeerConnected" | "claimants" | "problem"
>;

export const PAIR_HEARTBEAT_MS = 50;
/** Shorter than a node's response timeout, so that the node receives the error. */
const OPERATION_MS = 800;
const CONNECTED_MS = 1_000;
const DISK_STALL_MS = 500;
const DISK_TEST_MS = 10_000;
const WITNESS_LOST_MS = 10_000;
const RECONNECT_MS = 3_000;
const CLAIM_RETRY_MS = { first: 100, max: 2_000 };

export class PairServer {
  readonly #options: PairServerOptions;
  readonly #operations = new PairOperations();
  #copy: Copy;
  #durable: Copy;
  #peer: PairMessage | undefined;
  #sentNumber = 0;
  #operationCount = 0;
  #stoppedAtMs: number | undefined;
  /** The last view that this server may have claimed, before or after its start. */
  #claimedView: number;
  /** Undefined while a claim is in flight. */
  #claimAtMs: number | undefined = 0;
  #claimRetryMs = CLAIM_RETRY_MS.first;
  #nowMs: number;
  /** The last message that showed that messages pass in both directions. */
  #echoedAtMs = -Infinity;
  /** The last message from the view's other copy with a working disk. */
  #partnerAtMs: number;
  #requestedAtMs: number | undefined;
  #witnessAtMs: number;
  #writingSinceMs: number | undefined;
  #writtenAtMs: number;
  /** A write has completed since the partner's last message, however long it took. */
  #isDiskTested = false;

  constructor(options: PairServerOptions) {
    this.#options = options;
    this.#copy = this.#durable = options.copy;
    this.#claimedView = options.copy.view;
    this.#nowMs = this.#partnerAtMs = this.#witnessAtMs = this.#writtenAtMs = options.nowMs();
  }

  get durable(): Copy {
    return this.#durable;
  }

  /** Call this every {@link PAIR_HEARTBEAT_MS}. */
  tick(): void {
    this.#readClock();
    this.#advance(true);
  }

  submit(operation: PairOperation, respond: (outcome: PairOutcome) => void): void {
    this.#readClock();
    this.#operationCount += 1;
    this.#addOperation(`${this.#options.session} ${this.#operationCount}`, operation, false, respond);
    this.#advance(false);
  }

  receive(message: PairMessage): void {
    const { serial, echo, copy } = message;
    if (serial.session === this.#peer?.serial.session && serial.number <= this.#peer.serial.number) {
      return; // Another link was faster.
    }
    this.#readClock();
    if (echo?.session === this.#options.session && echo.number !== this.#peer?.echo?.number) {
      this.#echoedAtMs = this.#nowMs;
    }
    this.#peer = message;
    this.#copy = mergeCopy(receiveCopy(this.#copy, copy), copy, mergeRecords);
    if (!message.isStalled) {
      this.#reviseView(message);
      this.#notePartner(message);
    }
    this.#receiveForwarded(message);
    this.#advance(message.needsEcho);
  }

  #receiveForwarded({ request, response }: PairMessage): void {
    if (request !== undefined) {
      this.#addOperation(request.id, request.operation, true, (outcome) => {
        if (outcome.tag === "done") {
          this.#send({ response: { id: request.id, current: outcome.current } });
        }
      });
    }
    if (response !== undefined) {
      this.#operations.finish(response.id, { tag: "done", current: response.current });
    }
  }

  /** Begins to hand the store over to the peer. */
  stop(): void {
    this.#stoppedAtMs = this.#options.nowMs();
    this.tick();
  }

  /** True if a stopping server has nothing more to wait for. */
  get isHandedOver(): boolean {
    const peer = this.#connectedPeer;
    if (peer === undefined || peer.isStalled) {
      // The peer may just be connecting, or be busy.
      return this.#nowMs - (this.#stoppedAtMs ?? Infinity) >= CONNECTED_MS;
    }
    return this.#copy.standing === "Sole"
      ? peer.isStopping && this.#copy === this.#durable
      : peer.copy.standing === "Sole" && peer.copy.view >= this.#copy.view;
  }

  /** Manual override: makes this server Sole. */
  force(epochMs: number): void {
    this.#copy = forceSole(this.#copy, epochMs);
    this.tick();
  }

  /** The time of the override, which is its view, while the other server has not returned. */
  get forcedAt(): string | undefined {
    return isForcedSole(this.#copy) && this.#connectedPeer === undefined ? encodeTime(this.#copy.view) : undefined;
  }

  get status(): PairServerStatus {
    const peer = this.#connectedPeer;
    const roles = this.#findRoles(peer);
    const claimants = [
      ...(this.#mayClaim ? [this.#options.node] : []),
      ...(peer?.mayClaim === true ? [peer.node] : []),
    ];
    return {
      ...roles,
      view: this.#durable.view,
      isPeerConnected: peer !== undefined,
      claimants: roles.standing === "Paired" ? claimants : [],
      problem: this.#findProblem(roles),
    };
  }

  #findRoles(peer: PairMessage | undefined): Pick<PairServerStatus, "standing" | "leader"> {
    const own = this.#durable;
    if (own.standing === "Sole") {
      return { standing: "Sole", leader: this.#options.node };
    }
    if (peer === undefined || peer.isStalled) {
      return { standing: "Waiting" };
    }
    if (peer.copy.standing === "Sole") {
      return { standing: "Sole", leader: peer.node };
    }
    // While a view changes, one copy is briefly ahead of the other.
    const isPaired = isPartner(own, peer.copy) && [own.standing, peer.copy.standing].includes("Paired");
    return isPaired
      ? { standing: "Paired", leader: mayServe(own) ? this.#options.node : peer.node }
      : { standing: "Waiting" };
  }

  #findProblem({ standing, leader }: Pick<PairServerStatus, "standing" | "leader">): string | undefined {
    const { node } = this.#options;
    if (this.#isStalled && (standing !== "Sole" || leader === node)) {
      return describeStall(node, this.#writingForMs);
    }
    // A server that has not needed to claim yet will serve the first request.
    if (standing !== "Waiting" || (this.#mayClaim && this.#claimedView !== this.#copy.view)) {
      return undefined;
    }
    if (this.#copy.view === 0) {
      return `${node} has no records yet and has not met the other server: start that one, and check the links`;
    }
    const cause =
      this.#copy.standing === "Paired"
        ? `the other server is silent, and no witness has let ${node} continue alone: restore either of them`
        : `the other server may have newer records than ${node}: start it, and check the links`;
    return `${cause}. If it is lost for good, run twinrun pair force-sole on ${node}, or kubectl twinrun pair force-sole ${node}`;
  }

  get #connectedPeer(): PairMessage | undefined {
    return this.#nowMs - this.#echoedAtMs < CONNECTED_MS ? this.#peer : undefined;
  }

  get #writingForMs(): number {
    return this.#nowMs - (this.#writingSinceMs ?? this.#nowMs);
  }

  get #isStalled(): boolean {
    return this.#writingForMs >= DISK_STALL_MS;
  }

  /** Without a witness, nothing would refuse the peer's claim of the same view, so this server must not count as silent. */
  get #isStoringOwnGrant(): boolean {
    const { standing, view } = this.#durable;
    const isGranted = standing === "Paired" && this.#copy.standing === "Sole" && this.#claimedView === view;
    return isGranted && this.#options.witness.kind === "none";
  }

  get #mayClaim(): boolean {
    const { witness, copy: first } = this.#options;
    return mayClaimView(this.#durable, witness, this.#durable.view !== first.view) && !this.#isStalled;
  }

  #readClock(): void {
    const nowMs = this.#options.nowMs();
    // Time in which this process did not run, or its disk did not work, is not the peer's silence.
    const pausedMs = Math.max(0, nowMs - this.#nowMs - 2 * PAIR_HEARTBEAT_MS);
    this.#nowMs = nowMs;
    this.#echoedAtMs += pausedMs;
    this.#partnerAtMs = this.#isStalled ? nowMs : this.#partnerAtMs + pausedMs;
    // The peer may have continued alone and closed the links meanwhile, and without a witness only it can report that.
    if (pausedMs > CONNECTED_MS && this.#options.witness.kind === "none" && this.#claimAtMs !== undefined) {
      this.#claimAtMs = nowMs + RECONNECT_MS;
    }
  }

  #addOperation(
    id: string,
    operation: PairOperation,
    isFromPeer: boolean,
    respond: (outcome: PairOutcome) => void,
  ): void {
    this.#operations.add(id, { operation, isFromPeer, respond, deadlineMs: this.#nowMs + OPERATION_MS });
  }

  #reviseView(peer: PairMessage): void {
    if (this.#connectedPeer === undefined) {
      return;
    }
    const witness = this.#options.witness.id;
    const hasWitness =
      this.#durable.standing === "Paired" ? this.#mayClaim || peer.mayClaim : (witness ?? peer.witness) !== undefined;
    this.#witnessAtMs = hasWitness ? this.#nowMs : this.#witnessAtMs;
    this.#copy = decideView(this.#copy, peer.copy, {
      mustRenew: this.#claimedView === this.#copy.view && this.#claimAtMs !== undefined,
      isStopping: this.#stoppedAtMs !== undefined,
      isPeerStopping: peer.isStopping,
      witness,
      peerWitness: peer.witness,
      isWitnessLost: this.#nowMs - this.#witnessAtMs >= WITNESS_LOST_MS,
      counts: countOwners(this.#copy.records, this.#options.node),
    });
  }

  /** A peer that receives nothing will claim the view if it can. If it cannot, this server has to. */
  #notePartner({ copy, mayClaim }: PairMessage): void {
    if (isPartner(this.#copy, copy) && (mayClaim || this.#connectedPeer !== undefined)) {
      this.#partnerAtMs = this.#nowMs;
      this.#isDiskTested = false;
      this.#requestedAtMs = undefined;
      this.#claimRetryMs = CLAIM_RETRY_MS.first;
    }
  }

  get #context(): OperationContext {
    const peer = this.#peer?.echo?.session === this.#options.session ? this.#peer : undefined;
    return { copy: this.#copy, durable: this.#durable, sentNumber: this.#sentNumber, peer };
  }

  #advance(mustSend: boolean): void {
    const applied = this.#operations.apply(this.#context);
    this.#copy = applied ?? this.#copy;
    this.#operations.settle(this.#context, this.#nowMs);
    this.#requestedAtMs ??= this.#operations.isUrgent ? this.#nowMs : undefined;
    for (const request of this.#operations.forward(this.#context)) {
      this.#send({ request });
    }
    const needsEcho = applied?.standing === "Paired";
    if (mustSend || needsEcho) {
      this.#send({ needsEcho });
    }
    this.#write();
    this.#claim();
  }

  #send(extra: Partial<Pick<PairMessage, "needsEcho" | "request" | "response">>): void {
    const { node, session, witness, send } = this.#options;
    this.#sentNumber += 1;
    send({
      node,
      serial: { session, number: this.#sentNumber },
      echo: this.#peer?.serial,
      needsEcho: false,
      copy: this.#durable,
      isStopping: this.#stoppedAtMs !== undefined,
      isStalled: this.#isStalled && !this.#isStoringOwnGrant,
      witness: witness.id,
      mayClaim: this.#mayClaim,
      ...extra,
    });
  }

  /**
   * True as soon as heartbeats are missing, so that a claim does not wait for the disk's test. A stalled peer may only be testing
   * its own slow disk, and two such servers would trigger each other's tests for ever.
   */
  get #expectsClaim(): boolean {
    return this.#connectedPeer?.isStalled === true
      ? this.#isClaimDue
      : this.#nowMs - this.#partnerAtMs > 2 * PAIR_HEARTBEAT_MS;
  }

  get #isClaimDue(): boolean {
    const silentMs = this.#nowMs - this.#partnerAtMs;
    const requestedMs = this.#requestedAtMs === undefined ? undefined : this.#nowMs - this.#requestedAtMs;
    return isClaimDue(this.#copy, {
      silentMs,
      requestedMs,
      counts: countOwners(this.#copy.records, this.#options.node),
    });
  }

  #write(): void {
    const copy = this.#copy;
    const isChanged = copy !== this.#durable;
    const isSuspicious = copy.standing === "Paired" && this.#expectsClaim;
    const isTestDue = (isSuspicious && !this.#isDiskTested) || this.#nowMs - this.#writtenAtMs >= DISK_TEST_MS;
    if (this.#writingSinceMs !== undefined || !(isChanged || isTestDue)) {
      return;
    }
    this.#writingSinceMs = this.#nowMs;
    this.#options.write(isChanged ? copy : undefined, () => {
      this.#readClock();
      this.#writingSinceMs = undefined;
      this.#writtenAtMs = this.#nowMs;
      this.#isDiskTested = true;
      this.#durable = copy;
      this.#advance(isChanged);
    });
  }

  #claim(): void {
    const { witness, leader, view, id, standing } = this.#copy;
    const isReady = standing === "Paired" && view === this.#durable.view && this.#mayClaim && this.#isDiskTested;
    if (!isReady || this.#nowMs < (this.#claimAtMs ?? Infinity) || !this.#isClaimDue) {
      return;
    }
    this.#claimedView = view;
    this.#claimAtMs = undefined;
    this.#options.claim({ witness, leader, view, by: id }, (isGranted) => {
      this.#readClock();
      this.#claimAtMs = this.#nowMs + this.#claimRetryMs;
      this.#claimRetryMs = Math.min(2 * this.#claimRetryMs, CLAIM_RETRY_MS.max);
      this.#copy = isGranted ? acceptGrant(this.#copy, view) : this.#copy;
      this.#advance(false);
    });
  }
}

/** The delay is rounded down to a power of two, because every change of the text is logged. */
function describeStall(node: string, delayMs: number): string {
  const seconds = 2 ** Math.floor(Math.log2(delayMs / 1_000));
  return `a write of the records on ${node} has taken at least ${seconds} s: check its CPU load, its disk and its free space`;
}

function countOwners(records: PairRecords, node: string): OwnerCounts {
  let [own, peer] = [0, 0];
  for (const { record } of records.values()) {
    own += Number(record.owner === node);
    peer += Number(record.owner !== node && record.peer === node);
  }
  return { own, peer };
}
