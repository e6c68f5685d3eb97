/** What Jest writes with `--json`, and the failures in it, short enough for the end of a log. */
import { relative } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { z } from "zod";

export const jestSummary = z.object({
  numPassedTests: z.number(),
  numFailedTests: z.number(),
  numPendingTests: z.number(),
  numRuntimeErrorTestSuites: z.number(),
  testResults: z.array(
    z.object({
      name: z.string(),
      status: z.string(),
      message: z.string(),
      assertionResults: z.array(
        z.object({ fullName: z.string(), status: z.string(), failureMessages: z.array(z.string()).nullish() }),
      ),
    }),
  ),
});

export type FailedTest = { readonly file: string; readonly name: string; readonly message: string };

/** Files are named from `root`. A file that failed without a failed test (it does not load, its worker died) is listed itself. */
export function listFailedTests({ testResults }: z.output<typeof jestSummary>, root: string): FailedTest[] {
  return testResults.flatMap(({ name, status, message, assertionResults }) => {
    const file = relative(root, name);
    const tests = assertionResults
      .filter((test) => test.status === "failed")
      .map((test) => ({ file, name: test.fullName, message: (test.failureMessages ?? []).join("\n") }));
    return status === "failed" && tests.length === 0 ? [{ file, name: "(the whole file)", message }] : tests;
  });
}

/** All messages together get about so many lines; each has at least two. */
const linesCount = 40;
const columnsCount = 200;

/** Lines that name every failed test, each with the beginning of its message. */
export function describeFailures(failures: readonly FailedTest[]): string[] {
  const share = Math.max(2, Math.floor(linesCount / Math.max(2, failures.length)));
  const lines = failures.flatMap(({ file, name, message }) => [
    `FAILED ${file}: ${name}`,
    ...stripVTControlCharacters(message)
      .split("\n")
      .filter((line) => line.trim() !== "" && !/^\s+at .*(node_modules|node:|<anonymous>)/.test(line))
      .slice(0, share)
      .map((line) => `    ${line.slice(0, columnsCount)}`),
  ]);
  return lines.length === 0 ? [] : ["\n=== failed tests", ...lines];
}
