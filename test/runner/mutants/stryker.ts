/** Runs Stryker on a copy of the checkout. config/tools/setup.sh installs it. */
import { spawnSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { dirname, join, resolve } from "node:path";
import { checkout } from "../shard.ts";
import type { Mutant } from "./verdicts.ts";

export type StrykerRun = {
  /** Parts of one file, in the form of Stryker's option `mutate`. */
  readonly ranges: readonly string[];
  readonly tests: readonly string[];
  /** A mutant's tests may take `factor` times as long as without it, plus `extraMs`. */
  readonly timeout: { readonly factor: number; readonly extraMs: number };
};

export type Report = { readonly source: string; readonly mutants: readonly Mutant[] };

/** Returns undefined if Stryker has failed, for example because a test fails without a mutant. Stryker prints the cause. */
export function runStryker(run: StrykerRun, installation: string, scratch: string): Report | undefined {
  const packages = resolve(installation, "node_modules/@stryker-mutator");
  const [configFile, reportFile] = [join(scratch, "stryker.json"), join(scratch, "report.json")];
  const config = {
    mutate: run.ranges,
    plugins: [join(packages, "jest-runner/dist/src/index.js")],
    testRunner: "jest",
    testRunnerNodeArgs: ["--experimental-vm-modules", "--disable-warning=ExperimentalWarning"],
    jest: {
      configFile: "config/tools/jest.mjs",
      enableFindRelatedTests: false,
      config: {
        testEnvironment: join(checkout, "config/tools/mutant-environment.mjs"),
        testMatch: run.tests.map((test) => `<rootDir>/${test}`),
        // Jest scans its roots again for each mutant.
        roots: [...new Set(run.tests.map((test) => `<rootDir>/${dirname(test)}`))],
        // All copies of the checkout share the stripped files.
        id: "mutants",
        cacheDirectory: join(scratch, "jest"),
      },
    },
    ignorePatterns: ["/build/*", "!/build/twinrun-shim.so", "/dist", "/tsconfig.json"],
    tempDirName: join(scratch, "copies"),
    disableTypeChecks: false,
    concurrency: Math.ceil(availableParallelism() / 2),
    // Jest never frees ES modules.
    maxTestRunnerReuse: 60,
    timeoutFactor: run.timeout.factor,
    timeoutMS: run.timeout.extraMs,
    dryRunTimeoutMinutes: 30,
    reporters: process.stdout.isTTY ? ["json", "progress"] : ["json"],
    jsonReporter: { fileName: reportFile },
    logLevel: "warn",
    warnings: { slow: false },
  };
  writeFileSync(configFile, JSON.stringify(config));
  rmSync(reportFile, { force: true });
  const command = [join(packages, "core/bin/stryker.js"), "run", configFile];
  if (spawnSync(process.execPath, command, { cwd: checkout, stdio: "inherit" }).status !== 0) {
    return undefined;
  }
  const { files } = JSON.parse(readFileSync(reportFile, "utf8")) as { files: Record<string, Report> };
  return Object.values(files)[0] ?? { source: "", mutants: [] };
}
