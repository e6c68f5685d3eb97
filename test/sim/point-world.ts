/**
 * Deterministic simulation of a pair, its two couriers and their vault. A seed determines the order of all blocks,
 * messages and faults.
 *
 * Production code decides which side sends (sender-role.ts), which blocks have changed (changed-blocks.ts), the
 * sender's identity (point-sink.ts) and a refused courier's backoff (courier-failure.ts). The rest models
 * point-producer.ts and courier-session.ts; `make points` runs the real ones.
 *
 * Invariants: each point equals the sender's disk at the cut, and none comes from an older term than the vault has
 * seen, or from a superseded guest. After the faults the standby sends points again, and a guest that is then started
 * elsewhere is paused.
 */
import { GRANULE_BYTES } from "../../src/replication/engine/disks/dirty-map.ts";
import {
  initialSenderRole,
  type SenderRole,
  stepSenderRole,
} from "../../src/replication/engine/journal/sender-role.ts";
import { GranuleMap } from "../../src/replication/engine/journal/granule-map.ts";
import { type WriteInterval, ChangedBlocks } from "../../src/replication/engine/journal/changed-blocks.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import { decideRetryMs } from "../../src/recovery/courier/courier-failure.ts";
import { helloOf } from "../fixtures/recovery/vault-peer.ts";
import { SimulatedVault, vaultMutants } from "./point-vault.ts";

/** Mutants, each with its expected violation message. */
export const pointMutants = {
  ...vaultMutants,
  endsPointAfterCopy: "is torn",
  trustsUnknownPoint: "is torn",
  ignoresFullLog: "is torn",
  tellsEpochOfEarlierSession: "is torn",
  leavesSupersededCourier: "runs elsewhere",
} as const;
export type PointMutant = keyof typeof pointMutants;

type Write = readonly [granule: number, value: number];
type PeerPoint = { readonly epoch: number; readonly id: string };
type Segment = {
  readonly log: Write[];
  readonly marks: number[];
  readonly isPoint: boolean;
  readonly epoch: number;
  /** Each session has a term of its own here, and counts its epochs from 1. */
  readonly term: number;
  readonly next: WriteInterval;
  /** The disk at the cut. */
  readonly diskAtCut: string;
  /** Set while the vault's response is in flight. */
  committedAs?: string;
};
type Courier = { log: Write[]; marks: number[]; isLogFull: boolean; segment: Segment | undefined };

const granules = Array.from({ length: 16 }, (_, granule) => granule);
const createChangedBlocks = (): ChangedBlocks => new ChangedBlocks(new GranuleMap([granules.length * GRANULE_BYTES]));
const STEPS_WITH_FAULTS = 3_000;
const FAULT_FREE_STEPS_MAX = 20_000;
const STEP_MS = 100;
const FAULTS = ["line", "vaultPower", "fullLog", "link", "standbyPower", "takeover", "split", "start"] as const;

class Side {
  readonly name: string;
  readonly disk = granules.map(() => 0);
  changedBlocks = createChangedBlocks();
  senderRole: SenderRole;
  /** The epoch that writes belong to; 0 without a session. */
  epoch = 0;
  hasWritten = false;
  /** From the other side: the writes of an epoch, or the notification of a point. */
  inbox: (Write[] | PeerPoint)[] = [];
  courier: Courier | undefined;
  /** The term that it knows, which is outdated while it is partitioned and still acts as the primary. */
  term = 1;
  /** Consecutive refusals of its courier, and the step of the next attempt. */
  retry = { count: 0, atStep: 0 };

  constructor(name: string, as: SenderRole["as"]) {
    this.name = name;
    this.senderRole = initialSenderRole(as);
  }

  get afterEpoch(): number {
    return this.epoch === 0 ? Infinity : this.epoch - (this.hasWritten ? 0 : 1);
  }

  write([granule, value]: Write): void {
    this.disk[granule] = value;
    this.hasWritten = true;
    this.changedBlocks.mark(0, granule * GRANULE_BYTES, 1);
    this.courier?.log.push([granule, value]);
  }

  startEpoch(): void {
    this.epoch += 1;
    this.hasWritten = false;
    if (this.courier === undefined && !this.changedBlocks.hasEpochs(2)) {
      this.changedBlocks.begin(this.epoch - 1);
    }
  }

  endSession(as: SenderRole["as"]): void {
    this.senderRole = initialSenderRole(as);
    this.epoch = 0;
    this.inbox = [];
    this.changedBlocks.resetEpochs();
  }

  listChanged(): number[] {
    const bits = this.changedBlocks.allMarks().encode();
    return granules.filter((granule) => ((bits[granule >> 3] ?? 0) & (1 << (granule & 7))) !== 0);
  }
}

export class PointWorld {
  readonly counts = { points: 0, byStandby: 0, faults: 0, Refused: 0, Superseded: 0 };
  readonly #random: Random;
  readonly #mutant: PointMutant | undefined;
  #primary = new Side("a", "primary");
  #standby = new Side("b", "standby");
  #term = 1;
  #staged: Write[] = [];
  #lastValue = 0;
  #stepsCount = 0;
  /** The pair has learned that its guest runs elsewhere. */
  #isPaused = false;
  readonly #vault: SimulatedVault;

  constructor(seed: number, mutant?: PointMutant) {
    this.#random = new Random(seed);
    this.#mutant = mutant;
    this.#vault = new SimulatedVault(granules.length, mutant);
  }

  /** Returns what was violated, if anything. */
  run(): string | undefined {
    try {
      for (let step = 0; step < STEPS_WITH_FAULTS; step += 1) {
        this.#step();
        if (this.#random.chance(0.01)) {
          this.#injectFault();
        }
      }
      this.#vault.isSuperseded = false;
      const target = this.counts.byStandby + 2;
      this.#stepUntil(() => this.counts.byStandby >= target, "the standby sends no points after the last fault");
      this.#startElsewhere();
      this.#stepUntil(() => this.#isPaused, "the guest runs elsewhere, and is not paused here");
      return undefined;
    } catch (error) {
      return String(error);
    }
  }

  #stepUntil(isDone: () => boolean, timeoutMessage: string): void {
    for (let step = 0; !isDone(); step += 1) {
      assert(step < FAULT_FREE_STEPS_MAX, timeoutMessage);
      this.#step();
    }
  }

  #pickSide(): Side {
    return this.#random.chance(0.5) ? this.#primary : this.#standby;
  }

  #step(): void {
    this.#stepsCount += 1;
    const drawn = this.#random.below(100);
    if (drawn < 8) {
      this.#write();
    } else if (drawn < 16) {
      this.#endEpoch();
    } else if (drawn < 40) {
      this.#receive(this.#pickSide());
    } else if (drawn < 41) {
      this.#primary.senderRole = stepSenderRole(this.#primary.senderRole, { tag: "timedOut" });
    } else {
      this.#stepCourier(this.#pickSide());
    }
  }

  /** A side that is cut off writes what the other one never sees. */
  #write(): void {
    this.#lastValue += 1;
    const write = [this.#random.below(granules.length), this.#lastValue] as const;
    if (this.#isSplit && this.#random.chance(0.5)) {
      this.#standby.write(write);
    } else if (!this.#isPaused) {
      this.#primary.write(write);
      this.#staged.push(write);
    }
  }

  get #isSplit(): boolean {
    return this.#standby.term < this.#term;
  }

  #injectFault(): void {
    this.counts.faults += 1;
    const side = this.#pickSide();
    const fault = present(FAULTS[this.#random.below(FAULTS.length)], "a fault");
    if (fault === "line") {
      side.courier = undefined;
    } else if (fault === "vaultPower") {
      this.#dropCouriers();
      this.#vault.losePower(() => this.#random.chance(0.5));
    } else if (fault === "fullLog") {
      if (side.courier !== undefined) {
        side.courier.isLogFull = true;
      }
    } else if (fault !== "start") {
      this.#breakPair(fault);
    } else if (!this.#vault.isSuperseded && this.#random.chance(0.3)) {
      this.#startElsewhere();
    } else {
      this.#vault.isSuperseded = false; // Failback.
    }
  }

  #startElsewhere(): void {
    this.#vault.isSuperseded = true;
    if (this.#mutant !== "leavesSupersededCourier") {
      this.#dropCouriers();
    }
  }

  /** In a `split` the standby takes over from a primary that keeps running and still reaches the vault. */
  #breakPair(fault: "link" | "standbyPower" | "takeover" | "split"): void {
    const takesOver = (fault === "takeover" || fault === "split") && this.#standby.epoch > 0;
    if (takesOver) {
      [this.#primary, this.#standby] = [this.#standby, this.#primary];
      this.#primary.courier = undefined;
    } else if (fault === "standbyPower") {
      this.#standby.changedBlocks = createChangedBlocks();
      this.#standby.courier = undefined;
    }
    this.#term += 1;
    this.#primary.term = this.#term;
    this.#primary.endSession("primary");
    if (takesOver && fault === "split") {
      this.#standby.endSession("primary");
    } else {
      this.#joinStandby();
    }
  }

  #joinStandby(): void {
    this.#standby.term = this.#term;
    this.#standby.endSession("standby");
  }

  /** Without a session this begins one, with a resynchronisation. */
  #endEpoch(): void {
    const [primary, standby] = [this.#primary, this.#standby];
    if (this.#isSplit) {
      if (this.#random.chance(0.05)) {
        this.#joinStandby();
      }
      return;
    }
    if (primary.epoch === 0) {
      for (const write of [...primary.disk.entries()].filter(([granule, value]) => standby.disk[granule] !== value)) {
        standby.write(write);
      }
      standby.startEpoch();
    } else {
      standby.inbox.push(this.#staged);
    }
    this.#staged = [];
    primary.startEpoch();
  }

  #receive(side: Side): void {
    const message = side.inbox.shift();
    if (Array.isArray(message)) {
      message.forEach((write) => side.write(write));
      side.startEpoch();
    } else if (
      message !== undefined &&
      side.epoch > message.epoch &&
      side.changedBlocks.commitEpoch(message.epoch, message.id)
    ) {
      side.senderRole = stepSenderRole(side.senderRole, { tag: "peerPointApplied" });
      if (side === this.#standby) {
        this.#primary.inbox.push(message);
      }
    }
  }

  #dropCouriers(): void {
    this.#primary.courier = undefined;
    this.#standby.courier = undefined;
  }

  /** A courier whose side is no longer the sender may still finish its segment. */
  #stepCourier(side: Side): void {
    const { courier } = side;
    if (courier?.segment !== undefined) {
      this.#send(side, courier, courier.segment);
    } else if (side.senderRole.tag !== "sending") {
      side.courier = undefined;
    } else if (courier === undefined) {
      this.#connect(side);
    } else if (side.epoch === 0 || !side.hasWritten) {
      this.#cut(side, courier);
    }
  }

  #connect(side: Side): void {
    if (this.#stepsCount < side.retry.atStep) {
      return;
    }
    const response = this.#vault.acceptHello(helloOf("guest", 0, { node: side.name, term: side.term, nowMs: 0 }));
    if (response !== "welcome") {
      this.counts[response] += 1;
      this.#isPaused ||= response === "Superseded";
      this.#refuse(side, response);
      return;
    }
    const other = side === this.#primary ? this.#standby : this.#primary;
    if (other.courier !== undefined) {
      this.#refuse(other, "Refused");
    }
    side.retry = { count: 0, atStep: 0 };
    this.#isPaused = false;
    const isKnown = side.changedBlocks.points.includes(this.#vault.newest) || this.#mutant === "trustsUnknownPoint";
    side.courier = {
      log: [],
      marks: isKnown ? side.listChanged() : [...granules],
      isLogFull: false,
      segment: undefined,
    };
    side.changedBlocks.begin(side.afterEpoch);
  }

  #refuse(side: Side, why: "Refused" | "Superseded"): void {
    const waitMs = decideRetryMs(why, side.retry.count, this.#random.below(100) / 100);
    side.retry = { count: side.retry.count + 1, atStep: this.#stepsCount + waitMs / STEP_MS };
    side.courier = undefined;
  }

  #cut(side: Side, { log, marks, isLogFull }: Courier): void {
    const unlogged = isLogFull && this.#mutant !== "ignoresFullLog" ? log.map(([granule]) => granule) : [];
    const segment: Segment = {
      log: isLogFull ? [] : [...new Map(log)],
      marks: [...marks, ...unlogged],
      isPoint: marks.length + unlogged.length === 0 || this.#mutant === "endsPointAfterCopy",
      epoch: Math.max(0, side.epoch - 1),
      term: this.#term,
      next: side.changedBlocks.begin(side.afterEpoch),
      diskAtCut: side.disk.join(),
    };
    side.courier = { log: [], marks: [], isLogFull: false, segment };
  }

  /** Sends one block or message of the segment. */
  #send(side: Side, courier: Courier, segment: Segment): void {
    const marked = segment.log.length === 0 ? segment.marks.shift() : undefined;
    const write = marked === undefined ? segment.log.shift() : ([marked, side.disk[marked] ?? 0] as const);
    if (write !== undefined) {
      this.#vault.open[write[0]] = write[1];
    } else if (segment.isPoint && segment.committedAs === undefined) {
      segment.committedAs = this.#commit(side, segment);
    } else {
      courier.segment = undefined;
      this.#notifyCommitted(side, segment);
    }
  }

  #commit(side: Side, { diskAtCut }: Segment): string {
    this.counts.points += 1;
    this.counts.byStandby += Number(side.senderRole.as === "standby");
    return this.#vault.commit(diskAtCut);
  }

  #notifyCommitted(side: Side, { committedAs: id, next, epoch, term }: Segment): void {
    if (id === undefined) {
      return;
    }
    side.changedBlocks.commit(next, id);
    const isPeerNotified =
      epoch > 0 && side.epoch > 0 && (term === this.#term || this.#mutant === "tellsEpochOfEarlierSession");
    if (isPeerNotified) {
      (side === this.#primary ? this.#standby : this.#primary).inbox.push({ epoch, id });
    }
    side.senderRole = stepSenderRole(side.senderRole, { tag: "stored", isAnnounced: isPeerNotified });
  }
}
