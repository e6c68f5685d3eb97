/** Mutation tests for the cutover model. `make model` explores it with the production rules. */
import { describe, expect, test } from "@jest/globals";
import { exploreSwitch } from "./explore.ts";
import { switchMutants } from "./mutants.ts";
import { productionSwitchRules } from "./world.ts";

describe("the model of the switch finds that", () => {
  test.each(switchMutants)("$rule", ({ rules, faults, faultsMax = faults.length, expected }) => {
    const found = exploreSwitch({ faults, faultsMax, attemptsMax: 1 }, { ...productionSwitchRules, ...rules });
    const bad = found.violation ?? found.deadlock;
    expect(bad?.message).toMatch(expected);
    expect(bad?.trace.length).toBeGreaterThan(0);
  });
});
