import { expect, test } from "@jest/globals";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { splitRuns } from "./epoch-frames.ts";

test("an epoch of any size is split into bounded frames, with every page once and in order", () => {
  const runs = new PageRuns();
  runs.add(10, 3);
  runs.add(20, 9);
  runs.add(40, 1);
  const parts = splitRuns(runs, 4);
  expect(parts.map(({ starts, counts, from, to }) => ({ starts: [...starts], counts: [...counts], from, to }))).toEqual(
    [
      { starts: [10, 20], counts: [3, 1], from: 0, to: 4 },
      { starts: [21], counts: [4], from: 4, to: 8 },
      { starts: [25], counts: [4], from: 8, to: 12 },
      { starts: [40], counts: [1], from: 12, to: 13 },
    ],
  );
  expect(splitRuns(new PageRuns(), 4)).toEqual([]);
});
