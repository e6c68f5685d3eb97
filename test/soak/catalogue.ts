/** Catalogue of soak rounds, with their names and weights. */
import { present } from "../../src/lib/assert.ts";
import type { Random } from "../../src/lib/random.ts";
import type { SoakFault, FaultName } from "./fault.ts";
import { failPointFaults } from "./fail-points.ts";
import { plainFaults } from "./faults.ts";
import { pausingStorePairs, singleStoreFaults, storeRestarts, survivedStorePairs } from "./pair-store.ts";
import { type FaultPair, pausingPairs, type PausingPair, nameOfPair, survivedPairs } from "./pairs.ts";
import { quorumLossFaults, quorumLossRestarts } from "./quorum-loss.ts";
import { resyncFaults, resyncRestarts } from "./resyncs.ts";
import { blackoutRestarts, earlyBlackoutRestarts, restarts, type Restart } from "./restarts.ts";
import { secondPowerLosses } from "./second-power-loss.ts";
import { damageFaults } from "./silent-damage.ts";
import { timeoutFaults, timeoutRestarts } from "./timeouts.ts";
import { interruptedResyncFaults, ownerVolumeRestarts, volumeFaults } from "./volume-faults.ts";
import { writeCacheRestarts } from "./write-cache.ts";

export type Round =
  | { readonly tag: "single"; readonly name: FaultName; readonly fault: SoakFault }
  | { readonly tag: "pair"; readonly name: FaultName; readonly pair: FaultPair }
  | { readonly tag: "standstill"; readonly name: FaultName; readonly pair: PausingPair }
  | { readonly tag: "restart"; readonly name: FaultName; readonly restart: Restart };

type Entry = { readonly weight: number; readonly round: Round };

const single = ([name, fault]: readonly [string, SoakFault]): Entry => ({
  weight: fault.weight,
  round: { tag: "single", name, fault },
});
const plain = Object.entries(plainFaults).map(single);
const failPoints = Object.entries(failPointFaults).map(single);
const surviving = (pair: FaultPair): Entry => ({ weight: 1, round: { tag: "pair", name: nameOfPair(pair), pair } });
const survived = survivedPairs.map(surviving);
const pausing = (pair: PausingPair): Entry => ({
  weight: 1,
  round: { tag: "standstill", name: nameOfPair(pair), pair },
});
const standstill = pausingPairs.map(pausing);
const restarting = ([name, restart]: readonly [string, Restart]): Entry => ({
  weight: restart.weight,
  round: { tag: "restart", name, restart },
});
const restartEntries = Object.entries(restarts).map(restarting);
const quorumLosses = [
  ...Object.entries(quorumLossFaults).map(single),
  ...Object.entries(quorumLossRestarts).map(restarting),
];
/** These rounds are slow, so short soaks have none. They have fixed places, so that a soak of 100 faults has all of them. */
const QUORUM_LOSS_ROUNDS: readonly number[] = [22, 30, 38, 46];
const resyncs = [...Object.entries(resyncFaults).map(single), ...Object.entries(resyncRestarts).map(restarting)];
/** Fixed places for the same reason. */
const RESYNC_ROUNDS: readonly number[] = [23, 26, 34, 42, 44, 48, 50];

/** The rounds that put confirmed writes at risk on a disk. */
const dataRounds = [
  ...Object.entries(volumeFaults).map(single),
  ...Object.entries({ ...secondPowerLosses, ...ownerVolumeRestarts, ...blackoutRestarts }).map(restarting),
];
const DATA_ROUND_EVERY = 3;

/** The rounds in which something that a replica relies on is wrong or has changed: its data, a setting, or a record. */
const evidenceRounds = [
  ...Object.entries({ ...damageFaults, ...timeoutFaults, ...interruptedResyncFaults }).map(single),
  ...Object.entries({ ...writeCacheRestarts, ...timeoutRestarts, ...earlyBlackoutRestarts }).map(restarting),
];
const EVIDENCE_ROUND_EVERY = 6;

/** A soak of that many faults runs at least that many rounds. They include all that put data at risk, or have a fixed place. */
export const FULL_SOAK = { faultsCount: 100, roundsCount: 96 } as const;

const storeRounds = [
  ...Object.entries(singleStoreFaults).map(single),
  ...survivedStorePairs.map(surviving),
  ...pausingStorePairs.map(pausing),
  ...Object.entries(storeRestarts).map(restarting),
];
/** A pair store survives most failures of the process on Q, and has no records there. */
const diskStandstill = pausingPairs.filter(({ problem }) => problem.type !== "QuorumReachable").map(pausing);

const common = [...plain, ...failPoints, ...survived, ...restartEntries, ...resyncs, ...dataRounds, ...evidenceRounds];
const all = new Map(
  [...common, ...standstill, ...quorumLosses, ...storeRounds].map(({ round }) => [round.name, round]),
);

export const roundNames: readonly FaultName[] = [...all.keys()];

/** Lists the rounds that are possible with a pair store, or with the quorum on Q. */
export const listRoundNames = (hasPairStore: boolean): readonly FaultName[] =>
  [...common, ...(hasPairStore ? [...diskStandstill, ...storeRounds] : [...standstill, ...quorumLosses])].map(
    ({ round }) => round.name,
  );

/** Crashes at a protocol step. They are numerous and similar. */
export const failPointNames: ReadonlySet<FaultName> = new Set(failPoints.map(({ round }) => round.name));

export function findRound(name: FaultName): Round {
  return present(all.get(name), `a fault named ${name}`);
}

/** Weighted sampling without replacement. The deck is refilled when it is empty. */
export class Deck<T> {
  readonly #random: Random;
  readonly #all: readonly T[];
  #left: T[] = [];

  constructor(random: Random, entries: readonly (readonly [what: T, weight: number])[]) {
    this.#random = random;
    this.#all = entries.flatMap(([what, weight]) => Array.from({ length: weight }, () => what));
  }

  draw(): T {
    if (this.#left.length === 0) {
      this.#left = [...this.#all];
    }
    return present(this.#left.splice(this.#random.below(this.#left.length), 1)[0], "a card");
  }
}

const deckOf = (random: Random, entries: readonly Entry[]): Deck<Round> =>
  new Deck(
    random,
    entries.map(({ round, weight }) => [round, weight] as const),
  );

/**
 * Every sixth round is one of `evidenceRounds`. Of the others, every third changes a volume or cuts the power of both hosts. Of the
 * rest, every other one kills at a named step of the protocol, and a third of the others have two faults at once. With a pair store,
 * one of its own rounds comes before each of them.
 */
export class RoundPicker {
  readonly #tables: Deck<Deck<Round>>;
  readonly #failPoints: Deck<Round>;
  readonly #quorumLosses: Deck<Round>;
  readonly #resyncs: Deck<Round>;
  readonly #chosen: Deck<Round> | undefined;
  readonly #storeRounds: Deck<Round> | undefined;
  readonly #dataRounds: Deck<Round>;
  readonly #evidenceRounds: Deck<Round>;
  #allCount = 0;
  /** Does not count evidence rounds. */
  #drawsCount = 0;
  /** Does not count data rounds either. */
  #roundsCount = 0;

  /** `names` restricts the rounds to these, with equal weights. */
  constructor(random: Random, names: readonly FaultName[] | undefined, hasPairStore = false) {
    this.#chosen =
      names === undefined
        ? undefined
        : new Deck(
            random,
            names.map((name) => [findRound(name), 1] as const),
          );
    this.#failPoints = deckOf(random, failPoints);
    this.#quorumLosses = deckOf(random, quorumLosses);
    this.#dataRounds = deckOf(random, dataRounds);
    this.#evidenceRounds = deckOf(random, evidenceRounds);
    this.#resyncs = deckOf(random, resyncs);
    this.#storeRounds = hasPairStore ? deckOf(random, storeRounds) : undefined;
    this.#tables = new Deck(random, [
      [deckOf(random, plain), 36],
      [deckOf(random, survived), 16],
      hasPairStore ? [deckOf(random, diskStandstill), 2] : [deckOf(random, standstill), 6],
      [deckOf(random, restartEntries), 3],
    ]);
  }

  draw(): Round {
    if (this.#chosen !== undefined) {
      return this.#chosen.draw();
    }
    this.#allCount += 1;
    if (this.#allCount % EVIDENCE_ROUND_EVERY === 0) {
      return this.#evidenceRounds.draw();
    }
    this.#drawsCount += 1;
    if (this.#drawsCount % DATA_ROUND_EVERY === 0) {
      return this.#dataRounds.draw();
    }
    this.#roundsCount += 1;
    if (this.#storeRounds !== undefined && this.#roundsCount % 2 === 1) {
      return this.#storeRounds.draw();
    }
    if (this.#storeRounds === undefined && QUORUM_LOSS_ROUNDS.includes(this.#roundsCount % 100)) {
      return this.#quorumLosses.draw();
    }
    if (RESYNC_ROUNDS.includes(this.#roundsCount % 100)) {
      return this.#resyncs.draw();
    }
    const period = this.#storeRounds === undefined ? 2 : 4;
    return (this.#roundsCount % period === 0 ? this.#failPoints : this.#tables.draw()).draw();
  }
}

/** Faults that may be injected during a resync. */
export const duringCopy: readonly Extract<Round, { readonly tag: "single" }>[] = plain.flatMap(({ round }) =>
  round.tag === "single" && round.fault.duringCopy ? [round] : [],
);
