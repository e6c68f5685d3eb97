import { describe, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { SHELLS, COMPLETION_SCRIPTS } from "./commands/completion.ts";
import { completeNames, planCompletion, formatCandidates } from "./completion.ts";

const words = (line: string): readonly string[] => line.split(" ");
const suggest = (line: string): readonly string[] => {
  const plan = planCompletion(words(line));
  return plan.tag === "words" ? plan.candidates.map(({ word }) => word) : [plan.tag];
};

describe("completion candidates", () => {
  test.each([
    { line: "sw", next: ["switchover"] },
    { line: "-n shop st", next: ["status", "start", "stop"] },
    { line: "status -o ", next: ["table", "wide", "json", "yaml", "name"] },
    { line: "status --output=j", next: ["json"] },
    { line: "status --output = j", next: ["json"] },
    { line: "switchover web --t", next: ["--to", "--timeout"] },
    { line: "switchover web --no", next: ["--no-wait"] },
    { line: "protect web --no", next: ["--nodes"] },
    { line: "describe web ", next: [] },
    { line: "completion ", next: ["bash", "zsh", "fish"] },
    { line: "help doc", next: ["doctor"] },
    { line: "version ", next: [] },
    { line: "sup", next: ["support-bundle"] },
    { line: "vn", next: ["vnc"] },
    { line: "scr", next: [] },
    { line: "vnc web --vie", next: ["--viewer"] },
    { line: "support-bundle -f ", next: ["files"] },
    { line: "recovery ", next: ["points", "report", "list", "test", "start", "move", "failback"] },
    { line: "switchover web --timeout ", next: [] },
  ])("$line", ({ line, next }) => {
    expect(suggest(line)).toEqual(next);
  });

  test.each([
    { line: "describe -n shop w", what: "protectedVm", prefix: "w", flags: { namespace: "shop" } },
    { line: "protect ", what: "virtualMachine", prefix: "", flags: {} },
    { line: "recovery points w", what: "protectedVm", prefix: "w", flags: {} },
    { line: "maintenance no", what: "node", prefix: "no", flags: {} },
    { line: "protect web --nodes node-a,no", what: "node", prefix: "node-a,no", flags: {} },
    { line: "status --context=east -n ", what: "namespace", prefix: "", flags: { context: "east" } },
  ])("names come from the cluster: $line", ({ line, what: source, prefix, flags }) => {
    expect(planCompletion(words(line))).toEqual({ tag: "lookup", source, prefix, flags });
  });

  test.each([
    { line: "faults -A c", given: [] },
    { line: "faults clear w", given: ["clear"] },
    { line: "faults clear -n shop web node-a/", given: ["clear", "web"] },
  ])("fault completion depends on the preceding arguments: $line", ({ line, given }) => {
    expect(planCompletion(words(line))).toMatchObject({ tag: "lookup", source: "fault", given });
  });

  test("a list is completed after its last comma, without duplicates", () => {
    expect(completeNames(["node-a", "node-b", "other"], "node-a,no")).toEqual([{ word: "node-a,node-b" }]);
  });

  test("the last line is the shell directive", () => {
    expect(formatCandidates([{ word: "a", description: "b" }, { word: "c" }])).toEqual(["a\tb", "c", ":4"]);
    expect(formatCandidates("files")).toEqual([":0"]);
  });
});

test.each(SHELLS.filter((shell) => spawnSync(shell, ["--version"]).status === 0))("%s takes its script", (shell) => {
  expect(spawnSync(shell, ["-n"], { input: COMPLETION_SCRIPTS[shell], encoding: "utf8" })).toMatchObject({
    status: 0,
    stderr: "",
  });
});
