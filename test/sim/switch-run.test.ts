/** TWINRUN_SWITCH_SEEDS=100000 runs that many seeds. */
import { expect, test } from "@jest/globals";
import { switchMutants } from "../model/switch/mutants.ts";
import { productionSwitchRules } from "../model/switch/world.ts";
import { simulateSwitch } from "./switch-run.ts";

const listSeeds = (length: number): number[] => Array.from({ length }, (_, index) => index + 1);

test("simulated switches break no rule, and the guest resumes or boots on either side", () => {
  const runs = listSeeds(Number(process.env["TWINRUN_SWITCH_SEEDS"] ?? 200)).map((seed) => ({
    seed,
    ...simulateSwitch(seed),
  }));
  expect(runs.filter(({ violation }) => violation !== undefined)).toEqual([]);
  expect(runs.map(({ outcome }) => outcome)).toEqual(
    expect.arrayContaining([
      "resumes at the source",
      "resumes at the target",
      "boots at the source",
      "boots at the target",
    ]),
  );
});

test.each(switchMutants)("the simulation of the switch finds that $rule", ({ rules, faults }) => {
  const options = { rules: { ...productionSwitchRules, ...rules }, faults };
  expect(listSeeds(10_000).some((seed) => simulateSwitch(seed, options).violation !== undefined)).toBe(true);
});
