/** Turns what Jest writes with `--json` into one result for each file. */
import { z } from "zod";
import type { TestOutcome } from "../fault-table.ts";

export type TestResult = TestOutcome & { readonly message: string };

/** The result of a test file, or of a script, which counts as one test. */
export type FileResult = {
  readonly file: string;
  readonly seconds: number;
  readonly tests: readonly TestResult[];
  /** How often the emulated KVM host was started for this result. */
  readonly triesCount?: number;
};

const fileSchema = z.object({
  name: z.string(),
  status: z.string(),
  message: z.string(),
  startTime: z.number(),
  endTime: z.number(),
  assertionResults: z.array(
    z.object({ fullName: z.string(), status: z.string(), failureMessages: z.array(z.string()).nullish() }),
  ),
});
const summarySchema = z.object({ testResults: z.array(fileSchema) });

/** A skipped test does not pass: it would hide a missing program. */
export const hasPassed = ({ tests }: FileResult): boolean => tests.every(({ status }) => status === "passed");

/** A check that is no Jest test. It passed if there is no `error`. */
export const resultOfCheck = (file: string, seconds: number, error: string | undefined): FileResult => ({
  file,
  seconds,
  tests: [{ name: "(as a whole)", status: error === undefined ? "passed" : "failed", message: error ?? "" }],
});

/** `summary` is undefined if Jest wrote none. Every one of `files` gets a result. */
export function parseJestResults(summary: unknown, files: readonly string[]): FileResult[] {
  const reported = summarySchema.safeParse(summary).data?.testResults ?? [];
  return files.map((file) => {
    // By suffix, because the checkout has another path in the KVM machine.
    const found = reported.find(({ name }) => name.endsWith(`/${file}`));
    return found === undefined ? resultOfCheck(file, 0, "Jest reported no result") : parseFile(file, found);
  });
}

/** Drops the tests that Jest has skipped for their titles. A renamed test must not leave its shard unnoticed, so that fails. */
export function restrictToTitles(results: readonly FileResult[], titles: readonly string[]): FileResult[] {
  const restricted = results.map((result) => {
    const tests = result.tests.filter(
      ({ name, status }) => status !== "skipped" || titles.some((title) => name.includes(title)),
    );
    return tests.length > 0
      ? { ...result, tests }
      : resultOfCheck(result.file, 0, "no title selects a test of this file");
  });
  const missing = titles.filter(
    (title) => !results.some(({ tests }) => tests.some(({ name }) => name.includes(title))),
  );
  return [...restricted, ...missing.map((title) => resultOfCheck("test/shards.ts", 0, `no test is named "${title}"`))];
}

function parseFile(file: string, reported: z.output<typeof fileSchema>): FileResult {
  const tests = reported.assertionResults.map(({ fullName, status, failureMessages }): TestResult => ({
    name: fullName,
    status: status === "passed" || status === "failed" ? status : "skipped",
    message: (failureMessages ?? []).join("\n"),
  }));
  // The file did not load, its worker died, or an afterAll hook failed.
  if (reported.status === "failed" && !tests.some(({ status }) => status === "failed")) {
    tests.push(...resultOfCheck(file, 0, reported.message).tests);
  }
  return { file, seconds: (reported.endTime - reported.startTime) / 1000, tests };
}
