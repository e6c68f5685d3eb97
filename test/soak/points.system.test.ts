/** A short version of the recovery point soak, `make points`. */
import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PointSoak } from "./points/point-soak.ts";

test("[points-soak] committed recovery points match the disks, whichever process is killed", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-points-"));
  const output: string[] = [];
  const options = { directory, pointsMin: 50, guestsCount: 4, seed: 19, signal: new AbortController().signal };
  const outcome = await PointSoak.run({ ...options, log: (line) => output.push(line) });
  expect({ output, violations: outcome.violations }).toEqual({ output, violations: [] });
  expect(outcome.comparedCount).toBeGreaterThanOrEqual(50);
  expect(outcome.comparedAgainCount).toBeGreaterThan(50);
  expect(Object.keys(outcome.faults).length).toBeGreaterThan(5);
  rmSync(directory, { recursive: true }); // Left in place after a failure, for debugging.
}, 900_000);
