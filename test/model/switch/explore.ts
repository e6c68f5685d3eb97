/**
 * Exhaustive model checker for live protection's cutover. It must be able to finish from every world without another fault.
 */
import { hashText } from "../fingerprint.ts";
import { type Finding, Search, type Searched } from "../search.ts";
import {
  type Circumstances,
  listSwitchFaults,
  listSwitchSteps,
  makeSwitchMove,
  SWITCH_FAULTS,
  type SwitchMove,
} from "./moves.ts";
import {
  copyWorld,
  createSwitchWorld,
  describeSwitch,
  encodeSwitch,
  isEndForfeited,
  isSettled,
  productionSwitchRules,
  type SwitchRules,
  type SwitchWorld,
  tellFate,
} from "./world.ts";

export type SwitchConfiguration = Circumstances & { readonly faultsMax: number };

type Named = SwitchConfiguration & {
  readonly name: string;
  /** Explored by `make model`, and not in CI. */
  readonly isLong?: true;
};

const anything = { faults: SWITCH_FAULTS, hasPerson: true };

export const switchConfigurations: readonly Named[] = [
  { ...anything, name: "live protection, any fault", faultsMax: 1, attemptsMax: 2 },
  {
    name: "live protection, the target dies again and again",
    faults: ["the target's QEMU dies", "the target's node dies"],
    faultsMax: Infinity,
    attemptsMax: 1,
  },
  { ...anything, name: "live protection, two faults in two attempts", faultsMax: 2, attemptsMax: 2, isLong: true },
  {
    name: "live protection, three deaths",
    faults: SWITCH_FAULTS.filter((fault) => fault.endsWith(" dies")),
    faultsMax: 3,
    attemptsMax: 1,
    isLong: true,
  },
];

function createSearch(
  configuration: SwitchConfiguration,
  rules: SwitchRules,
  label: (world: SwitchWorld) => string,
): Search<SwitchWorld, SwitchMove> {
  return new Search({
    start: createSwitchWorld(configuration.faultsMax),
    worldsMax: 4_000_000,
    listMoves: (world) => [...listSwitchSteps(world, configuration), ...listSwitchFaults(world, configuration)],
    makeMove: (world, move) => {
      const after = copyWorld(world);
      makeSwitchMove(after, move, rules);
      return after;
    },
    fingerprint: (world) => hashText(encodeSwitch(world)),
    label,
    describe: describeSwitch,
  });
}

export function exploreSwitch(
  configuration: SwitchConfiguration,
  rules: SwitchRules = productionSwitchRules,
): Searched & { readonly deadlock: Finding | undefined } {
  const search = createSearch(configuration, rules, (world) =>
    isSettled(world) || isEndForfeited(world) ? "end" : "",
  );
  const searched = search.run();
  const says = "from here the switch never ends with one guest and both outcomes";
  return {
    ...searched,
    deadlock: searched.isComplete ? search.findDeadlock((label) => label === "end", says) : undefined,
  };
}

/** Lists the guest's possible final outcomes after all faults of `configuration`, sorted. Throws on a violation. */
export function listFates(configuration: SwitchConfiguration): string[] {
  const search = createSearch(configuration, productionSwitchRules, (world) =>
    world.faultsLeft === 0 ? tellFate(world) : "",
  );
  const { violation } = search.run();
  if (violation !== undefined) {
    throw new Error([...violation.trace, violation.says].join("\n"));
  }
  const isKept = (fate: string): boolean => search.findDeadlock((label) => label !== fate, fate) !== undefined;
  return [...search.labelCounts.keys()].filter((fate) => fate !== "" && isKept(fate)).sort();
}
