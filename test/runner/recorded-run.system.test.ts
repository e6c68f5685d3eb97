/** Selection of the shards to rerun, in a small git repository. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { resultOfCheck } from "./jest-results.ts";
import { listStale, runRecorded } from "./recorded-run.ts";
import { Records, recordsDirectory } from "./records.ts";
import type { Shard } from "./shard.ts";

const shards: Shard[] = [
  { name: "engine", setup: [], ignores: ["docs/", "web/"], steps: [{ name: "all", files: ["engine/*"] }] },
  { name: "web", setup: [], ignores: ["docs/"], steps: [{ name: "all", files: ["web/*"] }] },
];
let root: string;
let records: Records;

function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

const stale = () => listStale(shards, records, root).map(({ name }) => name);
const run = (findError: (name: string) => string | undefined = () => undefined) =>
  runRecorded(
    shards,
    [records],
    async ({ name }) => ({ name, seconds: 1, files: [resultOfCheck(name, 1, findError(name))] }),
    root,
  );

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "twinrun-records-"));
  records = new Records(join(root, recordsDirectory));
  for (const path of ["engine/a.ts", "engine/a.test.ts", "web/b.ts", "web/b.test.ts", "docs/c.md"]) {
    write(path, "first");
  }
  const commit = "git init -q && git add . && git -c user.name=test -c user.email=test@example.com commit -qm first";
  execFileSync("sh", ["-c", commit], { cwd: root });
});
afterEach(() => {
  rmSync(root, { recursive: true });
});

test.each([
  ["docs/c.md", []],
  ["web/b.ts", ["web"]],
  ["engine/a.ts", ["engine", "web"]],
  ["engine/a.test.ts", ["engine"]],
  ["engine/__snapshots__/a.test.ts.snap", ["engine"]],
  ["engine/new.test.ts", ["engine"]],
  ["unknown/new.ts", ["engine", "web"]],
  [`${recordsDirectory}web.json`, ["web"]],
])("a change of %s selects %j", async (path, selected) => {
  await run();
  write(path, "second");
  expect(stale()).toEqual(selected);
});

test("a deleted file is a change", async () => {
  await run();
  rmSync(join(root, "web/b.ts"));
  expect(stale()).toEqual(["web"]);
});

test("an interrupted run keeps the shards that passed", async () => {
  const interrupt = (name: string) => {
    if (name === "web") {
      throw new RangeError();
    }
    return undefined;
  };
  await expect(run(interrupt)).rejects.toThrow(RangeError);
  expect(stale()).toEqual(["web"]);
});

test("a failure revokes a pass on the same inputs", async () => {
  await run();
  await run((name) => (name === "engine" ? "error" : undefined));
  expect(stale()).toEqual(["engine"]);
});
