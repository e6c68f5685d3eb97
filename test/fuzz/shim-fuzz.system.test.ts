/** Runs each fuzz target of the shim (shim/driver.h) under sanitizers, with fixed seeds. */
import { expect, test } from "@jest/globals";
import { execFileSync, spawnSync } from "node:child_process";
import { globSync } from "node:fs";
import { basename } from "node:path";
import { checkout } from "../runner/shard.ts";

const seedsCount = Number(process.env["TWINRUN_FUZZ_SEEDS"] ?? 300);
const targets = globSync("test/fuzz/shim/targets/*.c", { cwd: checkout }).map((path) => basename(path, ".c"));

test.each(targets)("%s", (target) => {
  const program = `build/sanitized/fuzz-${target}`;
  execFileSync("make", ["--silent", program], { cwd: checkout });
  const { stdout, stderr, status } = spawnSync(program, ["1", String(seedsCount)], {
    cwd: checkout,
    env: { ASAN_OPTIONS: "detect_leaks=0", UBSAN_OPTIONS: "print_stacktrace=1" },
    encoding: "utf8",
  });
  expect({ stderr, status }).toEqual({ stderr: "", status: 0 });
  // A target whose inputs are all rejected tests only the parser's first check.
  expect(Number(stdout)).toBeGreaterThan(seedsCount / 10);
});
