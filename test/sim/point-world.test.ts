/** TWINRUN_POINT_SEEDS=20000 runs that many seeds. */
import { expect, test } from "@jest/globals";
import { type PointMutant, pointMutants, PointWorld } from "./point-world.ts";

const seeds = Array.from({ length: Number(process.env["TWINRUN_POINT_SEEDS"] ?? 200) }, (_, index) => index + 1);

test("[point-simulation] in simulations of couriers and their vault no point is torn, and points resume after the faults", () => {
  for (const seed of seeds) {
    expect({ seed, violation: new PointWorld(seed).run() }).toEqual({ seed, violation: undefined });
  }
});

test.each(Object.keys(pointMutants) as PointMutant[])("the simulation of points detects the mutant %s", (mutant) => {
  expect(seeds.some((seed) => new PointWorld(seed, mutant).run()?.includes(pointMutants[mutant]) === true)).toBe(true);
});
