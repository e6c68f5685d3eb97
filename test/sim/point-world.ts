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
import { beginDuty, type Duty, followDuty } from "../../src/replication/engine/journal/sender-role.ts";
import { GranuleMap } from "../../src/replication/engine/journal/granule-map.ts";
import { type Stretch, ChangedBlocks } from "../../src/replication/engine/journal/changed-blocks.ts";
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
type Piece = {
  readonly log: Write[];
  readonly marks: number[];
  readonly isPoint: boolean;
  readonly epoch: number;
  /** Each session has a term of its own here, and counts its epochs from 1. */
  readonly term: number;
  readonly next: Stretch;
  /** The disk at the cut. */
  readonly held: string;
  /** Set while the vault's response is in flight. */
  keptAs?: string;
};
type Courier = { log: Write[]; marks: number[]; isLogFull: boolean; piece: Piece | undefined };

const granules = Array.from({ length: 16 }, (_, granule) => granule);
const beginLack = (): ChangedBlocks => new ChangedBlocks(new GranuleMap([granules.length * GRANULE_BYTES]));
const STEPS_WITH_FAULTS = 3_000;
const CALM_STEPS_MAX = 20_000;
const STEP_MS = 100;
const FAULTS = ["line", "vaultPower", "fullLog", "link", "standbyPower", "takeover", "split", "start"] as const;

class Side {
  readonly name: string;
  readonly disk = granules.map(() => 0);
  lack = beginLack();
  duty: Duty;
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

  constructor(name: string, as: Duty["as"]) {
    this.name = name;
    this.duty = beginDuty(as);
  }

  get afterEpoch(): number {
    return this.epoch === 0 ? Infinity : this.epoch - (this.hasWritten ? 0 : 1);
  }

  write([granule, value]: Write): void {
    this.disk[granule] = value;
    this.hasWritten = true;
    this.lack.note(0, granule * GRANULE_BYTES, 1);
    this.courier?.log.push([granule, value]);
  }

  beginEpoch(): void {
    this.epoch += 1;
    this.hasWritten = false;
    if (this.courier === undefined && !this.lack.hasEpochs(2)) {
      this.lack.begin(this.epoch - 1);
    }
  }

  endSession(as: Duty["as"]): void {
    this.duty = beginDuty(as);
    this.epoch = 0;
    this.inbox = [];
    this.lack.forgetEpochs();
  }

  listLacking(): number[] {
    const bits = this.lack.sum().encode();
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
  #standsStill = false;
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
          this.#strike();
        }
      }
      this.#vault.isSuperseded = false;
      const wanted = this.counts.byStandby + 2;
      this.#stepUntil(() => this.counts.byStandby >= wanted, "the standby sends no points after the last fault");
      this.#startElsewhere();
      this.#stepUntil(() => this.#standsStill, "the guest runs elsewhere, and is not paused here");
      return undefined;
    } catch (error) {
      return String(error);
    }
  }

  #stepUntil(isDone: () => boolean, otherwise: string): void {
    for (let step = 0; !isDone(); step += 1) {
      assert(step < CALM_STEPS_MAX, otherwise);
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
      this.#primary.duty = followDuty(this.#primary.duty, { tag: "timedOut" });
    } else {
      this.#moveCourier(this.#pickSide());
    }
  }

  /** A side that is cut off writes what the other one never sees. */
  #write(): void {
    this.#lastValue += 1;
    const write = [this.#random.below(granules.length), this.#lastValue] as const;
    if (this.#isSplit && this.#random.chance(0.5)) {
      this.#standby.write(write);
    } else if (!this.#standsStill) {
      this.#primary.write(write);
      this.#staged.push(write);
    }
  }

  get #isSplit(): boolean {
    return this.#standby.term < this.#term;
  }

  #strike(): void {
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
      this.#standby.lack = beginLack();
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
      standby.beginEpoch();
    } else {
      standby.inbox.push(this.#staged);
    }
    this.#staged = [];
    primary.beginEpoch();
  }

  #receive(side: Side): void {
    const message = side.inbox.shift();
    if (Array.isArray(message)) {
      message.forEach((write) => side.write(write));
      side.beginEpoch();
    } else if (message !== undefined && side.epoch > message.epoch && side.lack.keepEpoch(message.epoch, message.id)) {
      side.duty = followDuty(side.duty, { tag: "peerPointApplied" });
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
  #moveCourier(side: Side): void {
    const { courier } = side;
    if (courier?.piece !== undefined) {
      this.#send(side, courier, courier.piece);
    } else if (side.duty.tag !== "sending") {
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
    const answer = this.#vault.greet(helloOf("guest", 0, { node: side.name, term: side.term, nowMs: 0 }));
    if (answer !== "welcome") {
      this.counts[answer] += 1;
      this.#standsStill ||= answer === "Superseded";
      this.#turnAway(side, answer);
      return;
    }
    const other = side === this.#primary ? this.#standby : this.#primary;
    if (other.courier !== undefined) {
      this.#turnAway(other, "Refused");
    }
    side.retry = { count: 0, atStep: 0 };
    this.#standsStill = false;
    const isKnown = side.lack.points.includes(this.#vault.newest) || this.#mutant === "trustsUnknownPoint";
    side.courier = { log: [], marks: isKnown ? side.listLacking() : [...granules], isLogFull: false, piece: undefined };
    side.lack.begin(side.afterEpoch);
  }

  #turnAway(side: Side, why: "Refused" | "Superseded"): void {
    const waitMs = decideRetryMs(why, side.retry.count, this.#random.below(100) / 100);
    side.retry = { count: side.retry.count + 1, atStep: this.#stepsCount + waitMs / STEP_MS };
    side.courier = undefined;
  }

  #cut(side: Side, { log, marks, isLogFull }: Courier): void {
    const unlogged = isLogFull && this.#mutant !== "ignoresFullLog" ? log.map(([granule]) => granule) : [];
    const piece: Piece = {
      log: isLogFull ? [] : [...new Map(log)],
      marks: [...marks, ...unlogged],
      isPoint: marks.length + unlogged.length === 0 || this.#mutant === "endsPointAfterCopy",
      epoch: Math.max(0, side.epoch - 1),
      term: this.#term,
      next: side.lack.begin(side.afterEpoch),
      held: side.disk.join(),
    };
    side.courier = { log: [], marks: [], isLogFull: false, piece };
  }

  /** Sends one block or message of the segment. */
  #send(side: Side, courier: Courier, piece: Piece): void {
    const marked = piece.log.length === 0 ? piece.marks.shift() : undefined;
    const write = marked === undefined ? piece.log.shift() : ([marked, side.disk[marked] ?? 0] as const);
    if (write !== undefined) {
      this.#vault.open[write[0]] = write[1];
    } else if (piece.isPoint && piece.keptAs === undefined) {
      piece.keptAs = this.#keep(side, piece);
    } else {
      courier.piece = undefined;
      this.#tellKept(side, piece);
    }
  }

  #keep(side: Side, { held }: Piece): string {
    this.counts.points += 1;
    this.counts.byStandby += Number(side.duty.as === "standby");
    return this.#vault.keep(held);
  }

  #tellKept(side: Side, { keptAs: id, next, epoch, term }: Piece): void {
    if (id === undefined) {
      return;
    }
    side.lack.keep(next, id);
    const isTold =
      epoch > 0 && side.epoch > 0 && (term === this.#term || this.#mutant === "tellsEpochOfEarlierSession");
    if (isTold) {
      (side === this.#primary ? this.#standby : this.#primary).inbox.push({ epoch, id });
    }
    side.duty = followDuty(side.duty, { tag: "stored", isTold });
  }
}
