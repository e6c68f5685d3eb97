/** Runs a shard on Linux: its set-up, its steps, and the check that nothing is left behind. */
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { fillCodeCache } from "../lab/code-cache.ts";
import { type FileResult, hasPassed, resultOfCheck } from "./jest-results.ts";
import { killProcesses, listCurrentLeftovers, listLeftovers, runMarker } from "./leftovers.ts";
import { runCommand, type RunCommand, stopCommands } from "./processes.ts";
import { print, type ShardResult } from "./report.ts";
import { checkout, listStepFiles, type Shard, type Step } from "./shard.ts";
import { runScript, runTestFiles } from "./steps.ts";

const runId = randomUUID();
let codeCache: Promise<NodeJS.ProcessEnv> | undefined;

export async function runShard({ name, setup, steps, isPure }: Shard): Promise<ShardResult> {
  const { status } = await runCommand(["make", "--no-print-directory", ...setup]);
  if (status !== 0) {
    return { name, seconds: 0, files: [resultOfCheck("set-up", 0, `make ${setup.join(" ")} failed`)] };
  }
  const startedAtMs = performance.now();
  const leftBefore = listCurrentLeftovers(runId);
  const shared = { ...(await (codeCache ??= createCodeCache())), [runMarker]: runId };
  const run: RunCommand = (command, options) =>
    runCommand(command, { ...options, env: { ...shared, ...options?.env } });
  const files: FileResult[] = [];
  // A failed step does not stop the shard, so that one run shows everything that is wrong.
  for (const step of steps) {
    files.push(...(await runStep(name, step, run)));
  }
  const left = isPure ? [] : await listLeftovers(runId, leftBefore);
  files.push(resultOfCheck("leftovers", 0, left.length === 0 ? undefined : left.join("\n")));
  if (left.length > 0) {
    cleanUp();
  }
  return { name, seconds: (performance.now() - startedAtMs) / 1000, files };
}

export function cleanUpOnSignals(): void {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    process.once(signal, () => {
      void stopCommands(signal).then(() => {
        cleanUp();
        process.exit(128 + constants.signals[signal]);
      });
    });
  }
}

async function runStep(shard: string, step: Step, run: RunCommand): Promise<FileResult[]> {
  print(`\n=== ${shard}: ${step.name}`);
  const startedAtMs = performance.now();
  const files = "script" in step ? [await runScript(step, run)] : await runTestFiles(step, listStepFiles(step), run);
  const seconds = Math.round((performance.now() - startedAtMs) / 1000);
  print(`=== ${shard}: ${step.name} ${files.every(hasPassed) ? "passed" : "FAILED"} in ${seconds} s`);
  return files;
}

function createCodeCache(): Promise<NodeJS.ProcessEnv> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
  process.once("exit", () => {
    rmSync(directory, { recursive: true });
  });
  return fillCodeCache(join(directory, "code"));
}

function cleanUp(): void {
  killProcesses(runId);
  spawnSync(process.execPath, ["test/lab/hosts.ts", "clean"], { cwd: checkout, stdio: "inherit" });
}
