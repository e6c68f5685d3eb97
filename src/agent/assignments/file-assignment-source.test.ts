import { expect, test } from "@jest/globals";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildAssignment, encodeForFile } from "../../../test/fixtures/replication/guest-assignment.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { FileAssignmentSource, validateAssignmentFile } from "./file-assignment-source.ts";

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

/** Returns the assignments that apply with these guests in the file, and those in the run directory. */
function readApplied(guests: readonly object[], cached: readonly object[] = []): unknown {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-assignments-"));
  const path = join(directory, "assignments.yaml");
  writeFileSync(path, JSON.stringify({ guests }));
  writeFileSync(join(directory, ".assignments.json"), JSON.stringify({ guests: cached }));
  const source = new FileAssignmentSource({ path, node: "host-a", runDirectory: directory, log: silentLog });
  let applied: unknown;
  try {
    source.watch({ onAssignments: (assignments) => (applied = assignments), onProblem: () => undefined });
    return applied;
  } finally {
    source.close();
    rmSync(directory, { recursive: true });
  }
}

const web = { ...encodeForFile(buildAssignment()), checkpoint: {}, failover: {} };

test("durable commits and host probes are on, unless the VM's own settings turn them off", () => {
  expect(readApplied([web])).toMatchObject([{ checkpoint: { durableCommits: true }, failover: { probeHosts: true } }]);
  const own = { checkpoint: { durableCommits: false }, failover: { detectionTimeoutMs: 500 } };
  expect(readApplied([{ ...web, ...own }])).toEqual([
    expect.objectContaining({ checkpoint: expect.objectContaining(own.checkpoint), failover: own.failover }),
  ]);
});

test("the last assignments of 0.5.0 apply even if they name a tracker that was removed", () => {
  const guests = [{ ...web, tracker: "softDirty" }];
  expect(readApplied(guests, guests)).toMatchObject([{ guest: "web", tracker: "auto" }]);
});

test("only a missing file gets the advice to create an empty one", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-assignments-"));
  const file = { path: join(directory, "assignments.yaml"), node: "host-a" };
  try {
    expect(validateAssignmentFile(file)).toContain("guests: []");
    writeFileSync(file.path, Buffer.from("guests: [] # B\u00fcro", "latin1"));
    expect(validateAssignmentFile(file)).toMatch(/assignments\.yaml: .*UTF-8/);
    expect(validateAssignmentFile(file)).not.toContain("guests: []");
  } finally {
    rmSync(directory, { recursive: true });
  }
});
