import { expect, test } from "@jest/globals";
import { findNearestTests, listImporters } from "./nearest-tests.ts";

/** `files` has the text of each path. */
function select(file: string, files: Record<string, string>): string[] {
  const tests = Object.keys(files).filter((path) => path.endsWith(".test.ts"));
  return findNearestTests(file, tests, listImporters(Object.entries(files).map(([path, text]) => ({ path, text }))));
}

const importing = (name: string): string => `import { x } from "node:fs";\nimport {\n  y,\n} from "${name}.ts";\n`;

test("a file with tests of its own name runs against only those", () => {
  const text = importing("./rule");
  const files = { "src/rule.test.ts": text, "src/rule.system.test.ts": text, "src/other.test.ts": text };
  expect(select("src/rule.ts", files)).toEqual(["src/rule.test.ts", "src/rule.system.test.ts"]);
});

test("another file runs against the tests that reach it through the fewest imports", () => {
  const files = {
    "src/types.test.ts": importing("./rule").replaceAll("import", "import type"),
    "src/planner.ts": importing("./rule"),
    "src/planner.test.ts": importing("./planner"),
    "src/main.ts": importing("./planner"),
    "src/main.test.ts": importing("./main"),
  };
  expect(select("src/rule.ts", files)).toEqual(["src/planner.test.ts"]);
});

test("of many such tests, the three in the nearest folders run", () => {
  const files = {
    "test/far.test.ts": importing("../src/core/rule"),
    "src/above.test.ts": importing("./core/rule"),
    "src/core/a.test.ts": importing("./rule"),
    "src/core/b.test.ts": importing("./rule"),
  };
  expect(select("src/core/rule.ts", files)).toEqual(["src/core/a.test.ts", "src/core/b.test.ts", "src/above.test.ts"]);
});

test("a cycle of imports that no test reaches has no tests", () => {
  expect(select("src/a.ts", { "src/a.ts": importing("./b"), "src/b.ts": importing("./a") })).toEqual([]);
});
