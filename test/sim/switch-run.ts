/**
 * Random simulation of live protection's cutover: a seed picks one path through the model of test/model/switch, with
 * the same checks. Unlike the model it merges no states, and it must finish within a step limit.
 */
import { present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import { Violation } from "../model/search.ts";
import {
  type ScenarioOptions,
  listSwitchFaults,
  listSwitchSteps,
  applySwitchMove,
  SWITCH_FAULTS,
  type SwitchFault,
  type SwitchMove,
} from "../model/switch/moves.ts";
import {
  createSwitchWorld,
  formatSwitch,
  type GuestOutcome,
  isTerminationWaived,
  isSettled,
  productionSwitchRules,
  type SwitchRules,
  guestOutcomeOf,
} from "../model/switch/world.ts";

export type SwitchRun = {
  readonly outcome: GuestOutcome;
  readonly faults: number;
  readonly violation: string | undefined;
};

export type SwitchRunOptions = {
  readonly rules?: SwitchRules;
  /** Default: a random subset. */
  readonly faults?: readonly SwitchFault[];
  readonly log?: (line: string) => void;
};

const FAULTS_MAX = 8;
/** About the length of a cutover without faults. The first fault occurs anywhere within it. */
const FAULT_FREE_STEPS_MAX = 60;
const STEPS_WITH_FAULTS = 200;
const STEPS_MAX = 5_000;
/** Moves that name the seed's slow party are mostly deferred, which makes late responses and long outages common. */
const PARTIES = ["source", "target", "quorum", "starts", "notices", "nobody"];

export function simulateSwitch(
  seed: number,
  { rules = productionSwitchRules, faults: given, log }: SwitchRunOptions = {},
): SwitchRun {
  const random = new Random(seed);
  const pick = <Item>(items: readonly Item[]): Item | undefined => items[random.below(items.length)];
  const faults = given ?? SWITCH_FAULTS.filter(() => random.chance(0.4));
  const options: ScenarioOptions = { faults, attemptsMax: 3, hasOverride: random.chance(0.3) };
  const faultsMax = random.between(1, FAULTS_MAX);
  const firstFaultStep = random.below(FAULT_FREE_STEPS_MAX);
  const slowParty = present(pick(PARTIES), "a party");
  const world = createSwitchWorld(faultsMax);
  const end = (violation?: string): SwitchRun => ({
    outcome: guestOutcomeOf(world),
    faults: faultsMax - world.faultsLeft,
    violation,
  });

  const chooseMove = (step: number): SwitchMove | undefined => {
    const isFaultDue = step >= firstFaultStep && step < STEPS_WITH_FAULTS && random.chance(0.12);
    const fault = isFaultDue ? pick(listSwitchFaults(world, options)) : undefined;
    const moves = listSwitchSteps(world, options);
    const move = fault ?? pick(moves);
    return move?.isFault === false && move.description.includes(slowParty) ? pick(moves) : move;
  };

  for (let step = 0; !isSettled(world); step += 1) {
    const isWaived = isTerminationWaived(world);
    const move = step < (isWaived ? STEPS_WITH_FAULTS : STEPS_MAX) ? chooseMove(step) : undefined;
    if (move === undefined) {
      return end(
        isWaived ? undefined : `the switch never ends with one guest and both outcomes: ${formatSwitch(world)}`,
      );
    }
    try {
      applySwitchMove(world, move, rules);
    } catch (error) {
      if (error instanceof Violation) {
        return end(`in the switch, after "${move.description}": ${error.message}`);
      }
      throw error;
    }
    log?.(`switch: ${move.description}   [${formatSwitch(world)}]`);
  }
  return end();
}
