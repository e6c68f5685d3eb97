import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasOpen } from "./open-files.ts";

let directory: string;
let holder: ChildProcess | undefined;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-open-"));
});

afterEach(() => {
  holder?.kill();
  rmSync(directory, { recursive: true });
});

test("a process has the file open that was there, and not the one that has taken its name since", () => {
  const path = join(directory, "disk.raw");
  writeFileSync(path, "old");
  const before = openSync(path, "r");
  holder = spawn("sleep", ["60"], { stdio: [before, "ignore", "ignore"] });
  const pid = holder.pid ?? 0;
  expect(hasOpen(pid, before)).toBe(true);
  writeFileSync(`${path}.new`, "new");
  renameSync(`${path}.new`, path);
  const after = openSync(path, "r");
  expect([hasOpen(pid, before), hasOpen(pid, after)]).toEqual([true, false]);
  [before, after].forEach((fd) => {
    closeSync(fd);
  });
});
