import { expect, test } from "@jest/globals";
import { colorPalette, choosePalette, plainPalette } from "./colors.ts";
import { type Column, measureTable, oneLine, formatTable } from "./table.ts";

type Row = { readonly name: string; readonly state: string };
const columns: readonly Column<Row>[] = [
  { header: "NAME", cell: ({ name }) => name },
  { header: "STATE", cell: ({ state }) => state, color: ({ state }) => (state === "up" ? "good" : undefined) },
];

test("columns are aligned, without trailing spaces", () => {
  const rows = [
    { name: "a", state: "up" },
    { name: "longer", state: "" },
  ];
  expect(formatTable(columns, rows)).toEqual(["NAME     STATE", "a        up", "longer"]);
});

test("colours do not count for widths", () => {
  const rows = [{ name: "a", state: "up" }];
  expect(formatTable(columns, rows, { palette: colorPalette })).toEqual([
    "\u001b[1mNAME\u001b[0m   \u001b[1mSTATE\u001b[0m",
    "a      \u001b[32mup\u001b[0m",
  ]);
});

test("later rows keep the earlier widths", () => {
  const widths = measureTable(columns, [{ name: "longer", state: "up" }]);
  expect(formatTable(columns, [{ name: "b", state: "up" }], { noHeaders: true, widths })).toEqual(["b        up"]);
});

test("line breaks and terminal escapes are removed from cells", () => {
  expect(oneLine("a\n  b\u001b[31mc\u0007\r\nd")).toBe("a b[31mc d");
});

test.each([
  { when: "a terminal", isTerminal: true, environment: {}, paint: colorPalette },
  { when: "a pipe", isTerminal: false, environment: {}, paint: plainPalette },
  { when: "NO_COLOR", isTerminal: true, environment: { NO_COLOR: "1" }, paint: plainPalette },
  { when: "a dumb terminal", isTerminal: true, environment: { TERM: "dumb" }, paint: plainPalette },
])("colours on $when", ({ isTerminal, environment, paint }) => {
  expect(choosePalette(isTerminal, environment)).toBe(paint);
});
