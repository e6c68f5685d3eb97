/**
 * Exhaustive model checker for live protection's cutover. It must be able to finish from every world without another fault.
 */
import { hashText } from "../fingerprint.ts";
import { type Finding, Search, type SearchResult } from "../search.ts";
import {
  type ScenarioOptions,
  listSwitchFaults,
  listSwitchSteps,
  applySwitchMove,
  SWITCH_FAULTS,
  type SwitchMove,
} from "./moves.ts";
import {
  copyWorld,
  createSwitchWorld,
  formatSwitch,
  encodeSwitch,
  isTerminationWaived,
  isSettled,
  productionSwitchRules,
  type SwitchRules,
  type SwitchWorld,
  guestOutcomeOf,
} from "./world.ts";

export type SwitchConfiguration = ScenarioOptions & { readonly faultsMax: number };

type Named = SwitchConfiguration & {
  readonly name: string;
  /** Explored by `make model`, and not in CI. */
  readonly isLong?: true;
};

const allFaults = { faults: SWITCH_FAULTS, hasOverride: true };

export const switchConfigurations: readonly Named[] = [
  { ...allFaults, name: "live protection, any fault", faultsMax: 1, attemptsMax: 2 },
  {
    name: "live protection, the target dies again and again",
    faults: ["the target's QEMU dies", "the target's node dies"],
    faultsMax: Infinity,
    attemptsMax: 1,
  },
  { ...allFaults, name: "live protection, two faults in two attempts", faultsMax: 2, attemptsMax: 2, isLong: true },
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
    applyMove: (world, move) => {
      const after = copyWorld(world);
      applySwitchMove(after, move, rules);
      return after;
    },
    fingerprint: (world) => hashText(encodeSwitch(world)),
    label,
    describe: formatSwitch,
  });
}

export function exploreSwitch(
  configuration: SwitchConfiguration,
  rules: SwitchRules = productionSwitchRules,
): SearchResult & { readonly deadlock: Finding | undefined } {
  const search = createSearch(configuration, rules, (world) =>
    isSettled(world) || isTerminationWaived(world) ? "end" : "",
  );
  const searched = search.run();
  const message = "from here the switch never ends with one guest and both outcomes";
  return {
    ...searched,
    deadlock: searched.isComplete ? search.findDeadlock((label) => label === "end", message) : undefined,
  };
}

/** Lists the guest's possible final outcomes after all faults of `configuration`, sorted. Throws on a violation. */
export function listGuestOutcomes(configuration: SwitchConfiguration): string[] {
  const search = createSearch(configuration, productionSwitchRules, (world) =>
    world.faultsLeft === 0 ? guestOutcomeOf(world) : "",
  );
  const { violation } = search.run();
  if (violation !== undefined) {
    throw new Error([...violation.trace, violation.message].join("\n"));
  }
  const isFinal = (outcome: string): boolean =>
    search.findDeadlock((label) => label !== outcome, outcome) !== undefined;
  return [...search.labelCounts.keys()].filter((outcome) => outcome !== "" && isFinal(outcome)).sort();
}
