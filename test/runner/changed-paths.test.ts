import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readChange } from "./changed-paths.ts";

let directory: string;
let root: string;
let hour: number;

function git(...args: string[]): void {
  const identity = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgSign=false"];
  const env = { ...process.env, GIT_COMMITTER_DATE: `${1_700_000_000 + hour * 3_600} +0000` };
  execFileSync("git", [...identity, ...args], { cwd: root, env, stdio: "pipe" });
}

function commit(file: string, atHour: number): void {
  hour = atHour;
  writeFileSync(join(root, file), file);
  git("add", ".");
  git("commit", "--message", file);
}

function clone(...options: string[]): void {
  git("clone", ...options, `file://${root}`, "../clone");
  root = join(directory, "clone");
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-change-"));
  [root, hour] = [join(directory, "origin"), 0];
  mkdirSync(root);
  git("init", "--initial-branch=main");
  commit("first", 0);
  commit("old", 25);
  commit("recent", 27);
  commit("newest", 50);
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

test.each([undefined, "", "0".repeat(40)])(
  "a fresh clone with the base %j uses the commits of the last day",
  (base) => {
    clone();
    expect(readChange(root, base).paths).toEqual(["newest", "recent"]);
  },
);

test("a known base counts, however old it is", () => {
  expect(readChange(root, "HEAD~3").paths).toEqual(["newest", "old", "recent"]);
});

test("a branch has its own commits, both names of a moved file, and what is not committed", () => {
  clone();
  git("mv", "first", "moved");
  commit("own", 51);
  writeFileSync(join(root, "old"), "edited");
  writeFileSync(join(root, "untracked"), "");
  expect(readChange(root).paths).toEqual(["first", "moved", "old", "own", "untracked"]);
});

test("old commits count on the day of their merge", () => {
  git("switch", "--create", "topic", "HEAD~3");
  commit("merged", 1);
  git("switch", "main");
  hour = 100;
  git("merge", "--no-edit", "topic");
  expect(readChange(root).paths).toEqual(["merged"]);
});

test("without history every file counts as changed", () => {
  clone("--depth=1");
  expect(readChange(root).paths).toEqual(["first", "newest", "old", "recent"]);
});
