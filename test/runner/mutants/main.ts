/** `make mutants`: mutation tests of the changed or named files. */
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { withoutLab } from "../../shards.ts";
import { readChange } from "../changed-paths.ts";
import { print } from "../report.ts";
import { checkout, findTestFiles } from "../shard.ts";
import { findNearestTests, listImporters } from "./nearest-tests.ts";
import { runStryker } from "./stryker.ts";
import { formatMutants, formatRange, isDoubtful, isSurvivor, mergeSecondRun } from "./verdicts.ts";

/** Matches a test that starts QEMU, itself or with a fixture. */
const STARTS_QEMU = /qemu-system-|\/(guest-qemu|logged-primary|launcher-pod)[.]ts"/;
const FIRST_TIMEOUT = { factor: 2, extraMs: 5000 };
const SECOND_TIMEOUT = { factor: 10, extraMs: 30_000 };

const text = { type: "string", default: "" } as const;
const { values } = parseArgs({ options: { stryker: text, files: text, tests: text } });
const splitPaths = (list: string): string[] => (list.match(/[^\s,]+/g) ?? []).map((path) => relative(checkout, path));
/** A target is a file, or lines of it, as in `src/a.ts:10-40`. */
const getFile = (target: string): string => target.replace(/:\d+-\d+$/, "");

function listChangedSources(): string[] {
  const { description, paths } = readChange(checkout, process.env["CI_BASE"]);
  const sources = paths.filter((path) => /^src\/.*(?<![.]test)[.]ts$/.test(path) && existsSync(path));
  print(`${sources.length} source files in ${description}`);
  return sources;
}

/** Returns whether the tests have detected every mutant. */
function checkTarget(target: string, tests: readonly string[], scratch: string): boolean {
  const file = getFile(target);
  if (tests.length === 0) {
    print(`${file}: no test without a VM imports it. Write one, or name one with TESTS`);
    return false;
  }
  print(`${target}: mutating, with ${tests.join(", ")}`);
  const first = runStryker({ ranges: [target], tests, timeout: FIRST_TIMEOUT }, values.stryker, scratch);
  if (first === undefined) {
    return false;
  }
  let { mutants } = first;
  const ranges = mutants.filter(isDoubtful).map((mutant) => `${file}:${formatRange(mutant)}`);
  if (ranges.length > 0) {
    print(`${target}: repeating ${ranges.length} mutants that timed out or crashed, with a longer timeout`);
    const second = runStryker({ ranges, tests, timeout: SECOND_TIMEOUT }, values.stryker, scratch);
    mutants = mergeSecondRun(mutants, second?.mutants ?? []);
  }
  formatMutants(file, first.source, mutants).forEach(print);
  return !mutants.some(isSurvivor);
}

function checkTargets(targets: readonly string[], namedTests: readonly string[]): boolean {
  const sources = globSync("{src,test}/**/*.ts").map((path) => ({ path, text: readFileSync(path, "utf8") }));
  const importers = listImporters(sources);
  const candidates = findTestFiles(withoutLab).filter((test) => !STARTS_QEMU.test(readFileSync(test, "utf8")));
  const selectTests = (target: string): readonly string[] =>
    namedTests.length > 0 ? namedTests : findNearestTests(getFile(target), candidates, importers);
  const scratch = mkdtempSync(join(tmpdir(), "twinrun-mutants-"));
  try {
    const failed = targets.filter((target) => !checkTarget(target, selectTests(target), scratch));
    if (failed.length > 0) {
      print(`Failed: ${failed.join(", ")}`);
      print("Add a test for each survivor. If one is equivalent, write above its line:");
      print("  // Stryker disable next-line MUTATOR: REASON");
    }
    return failed.length === 0;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

const [namedTargets, namedTests] = [splitPaths(values.files), splitPaths(values.tests)];
const unknown = [...namedTargets.map(getFile), ...namedTests].filter(
  (path) => !path.endsWith(".ts") || !existsSync(path),
);
if (unknown.length > 0) {
  print(`Not a TypeScript file: ${unknown.join(", ")}. FILES takes PATH or PATH:FIRST-LAST, and TESTS takes PATH`);
  process.exitCode = 2;
} else {
  process.exitCode = checkTargets(namedTargets.length > 0 ? namedTargets : listChangedSources(), namedTests) ? 0 : 1;
}
