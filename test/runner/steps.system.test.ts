/** The runner with a real Jest, on small test files that pass, fail, skip and crash. */
import { afterAll, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasPassed } from "./jest-results.ts";
import { runCommand, type RunCommand } from "./processes.ts";
import { formatRun } from "./report.ts";
import type { JestStep } from "./shard.ts";
import { runTestFiles } from "./steps.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-runner-"));
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const runInDirectory: RunCommand = (command) =>
  runCommand(
    command.map((word) =>
      word
        .replace("config/tools/jest.mjs", JSON.stringify({ rootDir: directory, transform: {}, watchman: false }))
        .replace(/^\w+[.]test[.]js$/, (name) => join(directory, name)),
    ),
    { capture: true },
  );

async function runSamples(samples: Record<string, string>, options: Pick<JestStep, "titles"> = {}) {
  const countRun = `const fs = require("fs"); fs.appendFileSync(__filename + ".runs", "x");`;
  for (const [name, code] of Object.entries(samples)) {
    writeFileSync(join(directory, `${name}.test.js`), `${countRun}\n${code}`);
  }
  const names = Object.keys(samples).map((name) => `${name}.test.js`);
  const files = await runTestFiles({ name: "samples", files: [], workers: 1, ...options }, names, runInDirectory);
  return {
    passed: files.map(hasPassed),
    runs: names.map((name) => readFileSync(join(directory, `${name}.runs`)).length),
    report: formatRun([{ name: "samples", seconds: 1, files }]),
  };
}

test("a failed, skipped or unloadable test fails the run", async () => {
  const { passed, report } = await runSamples({
    good: `test("a", () => {});`,
    bad: `test("c", () => expect(1).toBe(2));`,
    skipping: `test.skip("d", () => {});`,
    unloadable: `throw new Error("e");`,
  });
  expect(passed).toEqual([true, false, false, false]);
  expect(report.flatMap((line) => /^[A-Z]+ \w+/.exec(line) ?? [])).toEqual([
    "FAILED bad",
    "SKIPPED skipping",
    "FAILED unloadable",
  ]);
  expect(report.at(-1)).toBe("1 passed, 3 failed");
});

test("data that is lost only in the first run fails the run, however the loss shows", async () => {
  const once = (failure: string): string =>
    `test("a", () => { if (fs.statSync(__filename + ".runs").size === 1) { ${failure} } });`;
  const { passed, runs } = await runSamples({
    memory: once(`throw new Error("the replicas differ in 1 page");`),
    disk: once(`expect([4096]).toEqual([]);`),
    reply: once(`throw new Error("timed out");`),
  });
  expect({ passed, runs }).toEqual({ passed: [false, false, false], runs: [1, 1, 1] });
});

test("titles select tests, and fail the run if their test is skipped or renamed", async () => {
  const { passed, report } = await runSamples(
    {
      partial: `test("[id] one (a)", () => {}); test("other", () => expect(1).toBe(2));`,
      disabled: `test.skip("two", () => {});`,
      renamed: `test("3", () => {});`,
    },
    { titles: ["[id] one (a)", "two", "three"] },
  );
  expect(passed).toEqual([true, false, false, false]);
  expect(report).toContainEqual(expect.stringContaining('"three"'));
});

test("a Jest that exits without results fails, also with status 0", async () => {
  expect((await runSamples({ exiting: `process.exit(0);` })).passed).toEqual([false]);
});
