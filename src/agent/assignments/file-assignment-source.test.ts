import { expect, test } from "@jest/globals";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLog } from "../../platform/telemetry/log.ts";
import { FileAssignmentSource } from "./file-assignment-source.ts";

test("[assignments-utf16] a file that Windows has saved in UTF-16 is read", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-assignments-"));
  const path = join(directory, "assignments.yaml");
  writeFileSync(path, Buffer.from("\ufeffguests: []\r\n", "utf16le"));
  const source = new FileAssignmentSource({ path, node: "a", runDirectory: directory, log: silentLog });
  const [found, problems]: [unknown[], unknown[]] = [[], []];
  try {
    source.watch({
      onAssignments: (assignments) => found.push(assignments),
      onProblem: (problem) => problems.push(problem),
    });
    expect({ found, problems }).toEqual({ found: [[]], problems: [undefined] });
  } finally {
    source.close();
    rmSync(directory, { recursive: true });
  }
});

test("assignments apply even if they cannot be cached, and stale ones are not left for the next agent", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-assignments-"));
  const [path, cachePath] = [join(directory, "assignments.yaml"), join(directory, ".assignments.json")];
  writeFileSync(path, "guests: []");
  writeFileSync(cachePath, JSON.stringify({ guests: [{ guest: "earlier" }] }));
  mkdirSync(`${cachePath}.${process.pid}.new`);
  const source = new FileAssignmentSource({ path, node: "a", runDirectory: directory, log: silentLog });
  const found: unknown[] = [];
  try {
    source.watch({ onAssignments: (assignments) => found.push(assignments), onProblem: () => undefined });
    expect(found).toEqual([[]]);
    expect(existsSync(cachePath)).toBe(false);
  } finally {
    source.close();
    rmSync(directory, { recursive: true });
  }
});
