/** The fault table, guarantees.ts and docs/development/other-systems.md refer to tests by id, so that titles can change. */
import { expect, test } from "@jest/globals";
import { faultTable } from "./fault-table.ts";
import { guaranteeTests, listUntestedRows } from "./guarantees.ts";
import { expectNone, paths, read, sources } from "./repository.ts";
import { essentialFaults } from "./shards.ts";

/** An id starts a title. The title may be a case in a table, also in a helper module of test/. */
const DEFINITION = /["'`]\[([a-z][a-z\d]*(?:-[a-z\d]+)+)\] /g;
const COMMENT = /^\s*(\/\/|\/?\*).*$/gm;

const definitions = sources
  .filter(({ path }) => path.startsWith("test/") || path.endsWith(".test.ts"))
  .flatMap(({ path, text }) => [...text.replaceAll(COMMENT, "").matchAll(DEFINITION)].map(([, id]) => ({ id, path })));

const countDefinitions = (expected: string | undefined): number =>
  definitions.filter(({ id }) => id === expected).length;

/** A reference is an id in backticks, or a link to the timeline of a scenario. */
function isValidReference(reference: string): boolean {
  const id = /^`\[(.+)\]`$/.exec(reference)?.[1];
  const scenario = /^\[[^\]]+\]\([.][.]\/[.][.]\/(test\/scenario\/[^/]+\/timeline[.]txt)\)$/.exec(reference)?.[1];
  return scenario === undefined ? countDefinitions(id) > 0 : paths.includes(scenario);
}

test("no two tests have the same id", () => {
  expectNone(definitions.filter(({ id }) => countDefinitions(id) > 1).map(({ id = "", path }) => `${id} in ${path}`));
});

test("every row of the fault table refers to tests that exist", () => {
  expect(faultTable.filter(({ tests }) => tests.length === 0)).toEqual([]);
  expectNone(faultTable.flatMap(({ tests }) => tests).filter((id) => countDefinitions(id) === 0));
});

test("every row of the guarantees refers to tests that exist", () => {
  const pages = ["docs/concepts/guarantees.md", "docs/reference/failures.md"].map((path) => read(path).text);
  expectNone(listUntestedRows(pages.join("\n"), guaranteeTests));
  const ids = Object.values(guaranteeTests).flat();
  expectNone(ids.filter((id) => countDefinitions(id) === 0 && !essentialFaults.includes(id)));
});

test.each([
  [{ "A host | Rain": ["wet"], "A host | Snow": ["cold"] }, []],
  [{ "A host | Rain": ["wet"] }, ["A host | Snow | Waits"]],
  [{ "A host | Rain": ["wet"], "A host | Snow": [] }, ["A host | Snow | Waits"]],
  [{ "A host": ["wet"] }, ["A host"]],
  [{ "A host | Rain": ["wet"], "A host | Sn": ["cold"] }, ["A host | Snow | Waits", "A host | Sn"]],
])("with the tests %j, the check of a table reports %j", (tests, reported) => {
  const page =
    "| First | Then | Result |\n| --- | --- | --- |\n| A [host](a.md) | Rain | Runs |\n| A host | Snow | Waits |\n";
  expect(listUntestedRows(page, tests).map((problem) => problem.split(": ")[1])).toEqual(reported);
});

test("every row of the page about other systems refers to tests that exist", () => {
  const lines = read("docs/development/other-systems.md").text.split("\n");
  const rows = lines.filter((line) => line.startsWith("|") && !/[|] (Test|---) [|]$/.test(line));
  expect(rows).not.toEqual([]);
  expectNone(rows.filter((row) => !(row.split("|").at(-2) ?? "").trim().split(", ").every(isValidReference)));
});

test.each([
  ["`[power-loss-primary]`", true],
  ["`[power-loss]`", false],
  ["[thaw](../../test/scenario/thaw/timeline.txt)", true],
  ["[gone](../../test/scenario/gone/timeline.txt)", false],
  ["[pages](../../test/pages.test.ts)", false],
  ["", false],
])("the reference %j is valid: %s", (reference, isValid) => {
  expect(isValidReference(reference)).toBe(isValid);
});
