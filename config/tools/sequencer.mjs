/**
 * Starts the slowest files first, by the times in test/results. In a fresh clone Jest sorts by size, so a small, slow file would run
 * last, while the other workers are idle.
 */
import sequencer from "@jest/test-sequencer";
import { globSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";

const root = join(import.meta.dirname, "../..");
const records = globSync("test/results/*.json", { cwd: root }).map((path) =>
  JSON.parse(readFileSync(join(root, path), "utf8")),
);
// `make test` writes no record, and the scenarios are its slowest unit test.
const seconds = Object.assign({ "test/scenario/scenarios.test.ts": 30 }, ...records.map(({ slow }) => slow));
const secondsOf = ({ path }) => seconds[relative(root, path)] ?? 0;

export default class SlowFirst extends (sequencer.default ?? sequencer) {
  sort(tests) {
    return super.sort(tests).sort((a, b) => secondsOf(b) - secondsOf(a));
  }
}
