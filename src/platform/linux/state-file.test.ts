import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLog } from "../telemetry/log.ts";
import { tryWriteStateFile, readStateFile } from "./state-file.ts";

test("a best-effort write creates its directory and never throws", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-state-"));
  const path = join(directory, "web", "faults.json");
  expect([tryWriteStateFile(path, 1, silentLog), readStateFile(path)]).toEqual([true, 1]);
  writeFileSync(join(directory, "file"), "");
  expect(tryWriteStateFile(join(directory, "file", "faults.json"), 1, silentLog)).toBe(false);
  rmSync(directory, { recursive: true });
});
