/** The selection with the real rules of test/shards.ts. */
import { expect, test } from "@jest/globals";
import { expectNone, paths } from "../repository.ts";
import { ciRules } from "../shards.ts";
import { applyCutoff, formatSelection, type Selection, selectShards } from "./selection.ts";

const ALWAYS = ["test", "model", "scenarios", "safety", "core"];
const FOR_DATA = ["hosts", "system-recovery", "api-safety", "cluster-safety"];
const OTHERS = ["hosts-setups", "api", "system", "contracts"];

const listSelected = (selections: readonly Selection[]): string[] =>
  selections.filter(({ isSelected }) => isSelected).map(({ shard }) => shard.name);

test.each<[string[], string[]]>([
  [[], []],
  [["README.md", "docs/development/testing.md"], []],
  [["src/ui/web/live.tsx"], ["api", "system", "clients"]],
  [["src/ui/cli/commands/replace-server.ts"], ["cluster-safety", "api", "system"]],
  [["src/operator/core/operation-table.ts"], ["api-safety", "cluster-safety", "api", "system"]],
  [
    ["package-lock.json", "src/ui/web/live.tsx"],
    [...FOR_DATA, "hosts-setups", "api", "system", "clients", "contracts"],
  ],
  [["src/replication/engine/volume-guard.ts"], [...FOR_DATA, "hosts-setups", "api", "system", "contracts"]],
  [["charts/twinrun/values.yaml"], ["api-safety", "cluster-safety", "api", "system"]],
  [
    ["test/console/pages.test.ts", "test/contract/qmp.test.ts"],
    ["clients", "contracts"],
  ],
  [["src/recovery/vault/old-vault.system.test.ts"], ["system-recovery"]],
  [["src/lib/age.test.ts", "test/integration/held-output.test.ts"], []],
])("a change of %j adds %j", (changed, added) => {
  expect(listSelected(selectShards(ciRules, changed))).toEqual([...ALWAYS, ...added]);
});

test.each(["src/platform/memory/shim/shim.c", "package-lock.json", "test/lab/hosts.ts", "src/ui-next/page.ts"])(
  "%s is shared or unknown, and selects every shard but that of the console",
  (path) => {
    expect(listSelected(selectShards(ciRules, [path]))).toEqual([...ALWAYS, ...FOR_DATA, ...OTHERS]);
  },
);

test("a run that is out of time still guards data and upgrades, and names what it omits", () => {
  const selections = selectShards(ciRules, ["package-lock.json"]);
  expect(selections.map((each) => applyCutoff(each, 39, 40))).toEqual(selections);
  const late = selections.map((each) => applyCutoff(each, 41, 40));
  expect(listSelected(late)).toEqual([...ALWAYS, ...FOR_DATA]);
  expect(formatSelection(late).flatMap((line) => /NOT RUN .* NAME=(\S+)$/.exec(line)?.[1] ?? [])).toEqual(OTHERS);
});

test("the rules name only folders and files that exist", () => {
  const named = ciRules.onChange.flatMap(({ folders }) => folders);
  expectNone([...named, ...ciRules.neutral].filter((name) => !paths.some((path) => `${path}/`.startsWith(`${name}/`))));
});
