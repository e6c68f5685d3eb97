/** Round selection: every kind occurs, in an order determined by the seed. */
import { describe, expect, test } from "@jest/globals";
import { Random } from "../../src/lib/random.ts";
import { Deck, findRound, FULL_SOAK, listRoundNames, roundNames, RoundPicker } from "./catalogue.ts";
import { blackoutRestarts, earlyBlackoutRestarts } from "./restarts.ts";
import { resyncFaults, resyncRestarts } from "./resyncs.ts";
import { secondPowerLosses } from "./second-power-loss.ts";
import { damageFaults } from "./silent-damage.ts";
import { timeoutFaults, timeoutRestarts } from "./timeouts.ts";
import { interruptedResyncFaults, ownerVolumeRestarts, volumeFaults } from "./volume-faults.ts";
import { writeCacheRestarts } from "./write-cache.ts";

const drawMany = (seed: number, count: number, hasPairStore = false): string[] => {
  const choice = new RoundPicker(new Random(seed), undefined, hasPairStore);
  return Array.from({ length: count }, () => choice.draw().name);
};

describe("rounds", () => {
  test("have unique names", () => {
    expect(new Set(roundNames).size).toBe(roundNames.length);
    expect(roundNames.map((name) => findRound(name).name)).toEqual(roundNames);
  });

  test("are the same for the same seed", () => {
    expect(drawMany(7, 200)).toEqual(drawMany(7, 200));
    expect(drawMany(7, 200)).not.toEqual(drawMany(8, 200));
  });

  test("all occur in a soak of a thousand faults, and in many short ones", () => {
    expect(new Set(drawMany(1, 1_260))).toEqual(new Set(listRoundNames(false)));
    const short = Array.from({ length: 400 }, (_, seed) => drawMany(seed, 45));
    expect(new Set(short.flat())).toEqual(new Set(listRoundNames(false)));
  });

  test("with a pair store include each of its own in a soak of a hundred faults, and all others in a long one", () => {
    const own = listRoundNames(true).filter((name) => !listRoundNames(false).includes(name));
    expect(drawMany(1, FULL_SOAK.roundsCount, true)).toEqual(expect.arrayContaining(own));
    expect(new Set(drawMany(1, 3_600, true))).toEqual(new Set(listRoundNames(true)));
  });

  test("include every loss of the quorum's store in a soak of a hundred faults", () => {
    expect(new Set(drawMany(1, FULL_SOAK.roundsCount).filter((name) => name.includes("QuorumStore"))).size).toBe(4);
  });

  test("include every reboot, stop and emptied volume in a soak of a hundred faults", () => {
    expect(drawMany(1, FULL_SOAK.roundsCount)).toEqual(
      expect.arrayContaining(Object.keys({ ...resyncFaults, ...resyncRestarts })),
    );
  });

  test("include every second power loss, the blackout and every changed volume in a soak of a hundred faults", () => {
    const names = Object.keys({ ...secondPowerLosses, ...volumeFaults, ...ownerVolumeRestarts, ...blackoutRestarts });
    expect(drawMany(1, FULL_SOAK.roundsCount)).toEqual(expect.arrayContaining(names));
  });

  test.each([false, true])(
    "include all damage and every changed setting in a soak of a hundred faults",
    (hasPairStore) => {
      const names = [
        damageFaults,
        writeCacheRestarts,
        timeoutFaults,
        timeoutRestarts,
        interruptedResyncFaults,
        earlyBlackoutRestarts,
      ];
      expect(drawMany(1, FULL_SOAK.roundsCount, hasPairStore)).toEqual(
        expect.arrayContaining(names.flatMap((table) => Object.keys(table))),
      );
    },
  );

  test("are only the chosen ones when some are chosen", () => {
    const choice = new RoundPicker(new Random(1), ["powerOffBoth", "stopQuorum+cutBothLinks"]);
    const drawn = Array.from({ length: 6 }, () => choice.draw().name);
    expect(new Set(drawn)).toEqual(new Set(["powerOffBoth", "stopQuorum+cutBothLinks"]));
  });
});

test("a deck yields every entry as often as its weight before it repeats", () => {
  const deck = new Deck(new Random(3), [
    ["often", 3],
    ["once", 1],
  ]);
  for (let round = 0; round < 5; round += 1) {
    expect([deck.draw(), deck.draw(), deck.draw(), deck.draw()].sort()).toEqual(["often", "often", "often", "once"]);
  }
});
