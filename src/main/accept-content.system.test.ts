import { afterAll, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RecordFiles } from "../replication/engine/volumes/record-files.ts";

const stateDirectory = mkdtempSync(join(tmpdir(), "twinrun-accept-"));
afterAll(() => rmSync(stateDirectory, { recursive: true }));

const accept = (vm: string, directory = stateDirectory): number | null =>
  spawnSync("sh", [
    join(import.meta.dirname, "twinrun.sh"),
    "accept-content",
    `--vm=${vm}`,
    "--node=a",
    `--state-directory=${directory}`,
  ]).status;

test("the engine finds the request, and bad input creates none", async () => {
  expect([accept("a/b"), accept("web", join(stateDirectory, "typo"))]).toEqual([1, 1]);
  expect(readdirSync(stateDirectory)).toEqual([]);
  expect(accept("web")).toBe(0);
  expect(await new RecordFiles({ guest: "web", node: "a", stateDirectory }, "").readRestoredAtMs()).toBeGreaterThan(0);
});
