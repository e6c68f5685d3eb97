/** Every row of docs/other-systems.md names a test that exists. */
import { expect, test } from "@jest/globals";
import { expectNone, paths, read } from "./repository.ts";

/** `[name](../PATH) "part of a title"`, with one part or several. */
const NAMED_TEST = /\[[^\]]+\]\([.][.]\/([^)]+)\)((?:,? "[^"]+")+)/g;

function listMistakes(row: string): readonly string[] {
  const cell = row.split("|").at(-2) ?? "";
  if (cell.trim() === "" || /[^ ;]/.test(cell.replaceAll(NAMED_TEST, ""))) {
    return [`the last cell is no list of tests with their titles: ${row}`];
  }
  return [...cell.matchAll(NAMED_TEST)].flatMap(([, path = "", quoted = ""]) => {
    if (!paths.includes(path) || !/[.]test[.]ts$|^test\/scenario\/.*\/timeline[.]txt$/.test(path)) {
      return [`there is no test ${path}`];
    }
    const withoutComments = read(path).text.replaceAll(/^\s*(\/\/|\/?\*).*$/gm, "");
    const titles = [...quoted.matchAll(/"([^"]+)"/g)].map(([, title = ""]) => title);
    return titles.filter((title) => !withoutComments.includes(title)).map((title) => `${path} has no "${title}"`);
  });
}

test("every row of the page about other systems names tests that exist, by file and title", () => {
  const lines = read("docs/other-systems.md").text.split("\n");
  const rows = lines.filter((line) => line.startsWith("|") && !/[|] (test|---) [|]$/.test(line));
  expect(rows).not.toEqual([]);
  expectNone(rows.flatMap(listMistakes));
});

const link = "[pages](../test/pages.test.ts)";

test.each([
  { cell: `${link} "every page", "README fits"; ${link} "has a remedy"`, says: [] },
  { cell: `${link} "every page", "no page"`, says: ['test/pages.test.ts has no "no page"'] },
  { cell: `${link} "The manual is right"`, says: ["has no"] },
  { cell: '[gone](../test/gone.test.ts) "every page"', says: ["there is no test test/gone.test.ts"] },
  { cell: '[no test](../test/repository.ts) "expectNone"', says: ["there is no test"] },
  { cell: `${link} "every page"; ${link}`, says: ["no list of tests"] },
  { cell: "", says: ["no list of tests"] },
])("the check above judges $cell", ({ cell, says }) => {
  expect(listMistakes(`| it rains | an umbrella | ${cell} |`)).toEqual(
    says.map((text) => expect.stringContaining(text)),
  );
});
