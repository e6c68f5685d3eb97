/**
 * `make points POINTS=n [SEED=s]`: see point-soak.ts.
 *
 *   node test/soak/points/main.ts [--points N] [--guests N] [--seed N] [--directory DIRECTORY]
 *
 * DIRECTORY, which is recreated, gets everything: disks, the vault's store and all logs. Exit status 1 after a violation.
 */
import { mkdirSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { assert } from "../../../src/lib/assert.ts";
import { PointSoak } from "./point-soak.ts";

const { values: flags } = parseArgs({
  options: {
    points: { type: "string", default: "1000" },
    guests: { type: "string", default: "4" },
    seed: { type: "string" },
    directory: { type: "string", default: "build/points" },
  },
});
const seed = Number(flags.seed ?? Math.floor(Math.random() * 1_000_000));
const [pointsMin, guestsCount] = [Number(flags.points), Number(flags.guests)];
assert([seed, pointsMin, guestsCount].every(Number.isSafeInteger), "--points, --guests and --seed are whole numbers");
const directory = resolve(flags.directory);
rmSync(directory, { recursive: true, force: true });
mkdirSync(directory, { recursive: true });

const startedAtMs = Date.now();
const log = (line: string): void => {
  process.stdout.write(`[${((Date.now() - startedAtMs) / 1000).toFixed(1).padStart(7)} s] ${line}\n`);
};

const stop = new AbortController();
process.once("SIGINT", () => stop.abort()).once("SIGTERM", () => stop.abort());

log(`seed ${seed}, ${pointsMin} points of ${guestsCount} guests`);
const outcome = await PointSoak.run({ directory, pointsMin, guestsCount, seed, log, signal: stop.signal });
const faults = Object.entries(outcome.faults).sort();
faults.forEach(([name, count]) => {
  log(`${String(count).padStart(5)} times ${name}`);
});
const isGood = outcome.violations.length === 0 && outcome.comparedCount >= pointsMin;
const faultsCount = faults.reduce((sum, [, count]) => sum + count, 0);
log(
  `${isGood ? "passed" : "FAILED"}: ${outcome.comparedCount} points compared with the disks, ` +
    `${outcome.comparedAgainCount} repeated comparisons, ${faultsCount} faults, ${outcome.violations.length} violations`,
);
if (!isGood) {
  log(`again: make points POINTS=${pointsMin} SEED=${seed}`);
}
process.exit(isGood ? 0 : 1);
