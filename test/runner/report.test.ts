import { expect, test } from "@jest/globals";
import { writeFileSync } from "node:fs";
import { resultOfCheck } from "./jest-results.ts";
import { formatRun, formatSlowest } from "./report.ts";
import { runTestFiles } from "./steps.ts";

test("a shard lists its ten slowest files, the slowest first", () => {
  const files = Array.from({ length: 12 }, (_, index) => resultOfCheck(`file-${index}`, index, undefined));
  const [, ...rows] = formatSlowest({ name: "sample", seconds: 66, files });
  expect(rows.map((row) => Number(/file-(\d+)/.exec(row)?.[1]))).toEqual([11, 10, 9, 8, 7, 6, 5, 4, 3, 2]);
});

test("the summary counts the tries of the emulated KVM host", async () => {
  const files = await runTestFiles({ name: "memory", files: [], onKvm: true }, ["a.test.ts"], async (command) => {
    const summary = command.find((word) => word.startsWith("--outputFile="))?.replace("--outputFile=", "");
    writeFileSync(`${summary}.tries`, "2\n");
    return { status: 0, output: "", seconds: 1 };
  });
  expect(formatRun([{ name: "kvm-memory", seconds: 1, files }])).toContainEqual(
    expect.stringMatching(/a.test.ts.* 2 tries/),
  );
});
