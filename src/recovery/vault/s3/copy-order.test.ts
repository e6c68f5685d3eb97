import { expect, test } from "@jest/globals";
import { sortNewestFirst } from "./copy-order.ts";

const DAY_MS = 86_400_000;
const at = (day: number) => new Date(day * DAY_MS).toISOString();
const copy = (name: string, committed: number, copied: number, stored: number) => ({
  name,
  manifest: { keptAt: at(committed), copiedAt: at(copied) },
  storedAtMs: stored * DAY_MS,
});

test.each([
  ["a point was renewed", [copy("c", 1, 1, 1), copy("a", 2, 2, 2), copy("b", 1, 3, 3)]],
  ["the vault's clock was a year ahead", [copy("c", 1, 1, 1), copy("b", 367, 367, 2), copy("a", 3, 3, 3)]],
  ["such a point was renewed", [copy("c", 367, 367, 2), copy("a", 3, 3, 3), copy("b", 367, 4, 4)]],
  ["the store reports no times", [copy("c", 1, 1, 0), copy("b", 2, 2, 0), copy("a", 3, 3, 0)]],
])("the newest copy comes first although %s", (_, copies) => {
  expect(sortNewestFirst(copies).map(({ name }) => name)).toEqual(["a", "b", "c"]);
});
