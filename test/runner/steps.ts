/**
 * Runs one step of a shard. Nothing is retried: a lost page, write or reply may show in only one run of many, and no rule
 * can tell it from a harmless failure, because it can appear as any failed assertion or as a timeout.
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type FileResult, hasPassed, parseJestResults, restrictToTitles, resultOfCheck } from "./jest-results.ts";
import type { RunCommand } from "./processes.ts";
import type { JestStep, ScriptStep } from "./shard.ts";

const jest = [
  ...[process.execPath, "--disable-warning=ExperimentalWarning", "--experimental-vm-modules"],
  ...["node_modules/jest/bin/jest.js", "-c", "config/tools/jest.mjs"],
];

export async function runScript({ name, script }: ScriptStep, run: RunCommand): Promise<FileResult> {
  const exit = await run([process.execPath, ...script]);
  const error = `node ${script.join(" ")} exited with status ${exit.status}`;
  return resultOfCheck(name, exit.seconds, exit.status === 0 ? undefined : error);
}

export async function runTestFiles(step: JestStep, files: readonly string[], run: RunCommand): Promise<FileResult[]> {
  const scratch = mkdtempSync(join(tmpdir(), "twinrun-jest-"));
  const summary = join(scratch, "summary.json");
  const program = step.onKvm ? ["bash", "test/kvm/machine/run.sh"] : [...jest, `--maxWorkers=${step.workers ?? 2}`];
  const wrapper = [...atUptime(step.uptimeDays), ...(step.isSanitized ? ["bash", "test/runner/sanitized.sh"] : [])];
  // A test that timed out keeps running, and without --forceExit Jest would wait for it.
  const options = ["--runTestsByPath", "--ci", "--json", `--outputFile=${summary}`, "--forceExit"];
  const { titles } = step;
  const filter = titles === undefined ? [] : [`--testNamePattern=${titles.map(escapePattern).join("|")}`];
  const { status } = await run([...wrapper, ...program, ...files, ...options, ...filter], { env: { ...step.env } });
  const triesCount = Number(readJson(`${summary}.tries`) ?? 1);
  const reported = parseJestResults(readJson(summary), files).map((result) => ({ ...result, triesCount }));
  const results = titles === undefined ? reported : restrictToTitles(reported, titles);
  rmSync(scratch, { recursive: true });
  const isUnexplained = status !== 0 && results.every(hasPassed);
  return isUnexplained ? [...results, resultOfCheck(step.name, 0, `Jest exited with status ${status}`)] : results;
}

function atUptime(days: number | undefined): readonly string[] {
  const offsetSeconds = Math.round((days ?? 0) * 86_400 - Number(process.hrtime.bigint()) / 1e9);
  return days === undefined ? [] : ["unshare", "--time", `--monotonic=${offsetSeconds}`, "--fork", "--kill-child"];
}

const escapePattern = (text: string): string => text.replaceAll(/[^\w ]/g, "\\$&");

function readJson(path: string): unknown {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch {
    return undefined; // The program has not written the file.
  }
}
