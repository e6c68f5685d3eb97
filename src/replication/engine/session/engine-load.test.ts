import { expect, test } from "@jest/globals";
import { type EngineLoad, noEngineLoad, observeEngineLoad } from "./engine-load.ts";

const run = (load: EngineLoad, sample: number, seconds: number): EngineLoad =>
  Array.from({ length: seconds }, () => sample).reduce(observeEngineLoad, load);

test("only a lasting load is near the ceiling, and stays so until it has clearly fallen", () => {
  expect(run(noEngineLoad, 1, 4).isNearCeiling).toBe(false);
  expect(run(noEngineLoad, 0.35, 600).isNearCeiling).toBe(false);
  const loaded = run(noEngineLoad, 0.5, 20);
  expect([loaded, run(loaded, 0.35, 600), run(loaded, 0, 10)].map((each) => each.isNearCeiling)).toEqual([
    true,
    true,
    false,
  ]);
});
