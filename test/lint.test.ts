/** Lint refuses the syntax that it should. The list of a folder replaces the general one, so each kind of folder is tried. */
import { expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { root } from "./repository.ts";

const RULE = "no-restricted-syntax";

/** Runs only the one rule, and without types, which take a minute to load. */
const PROGRAM = `
  import { ESLint } from "eslint";
  const [text, ...paths] = process.argv.slice(1);
  const eslint = new ESLint({
    overrideConfigFile: "config/tools/eslint.mjs",
    overrideConfig: { languageOptions: { parserOptions: { projectService: false } } },
    ruleFilter: ({ ruleId }) => ruleId === "${RULE}",
  });
  const refused = {};
  for (const filePath of paths) {
    const [{ messages }] = await eslint.lintText(text, { filePath });
    refused[filePath] = messages.map(({ line }) => text.split("\\n")[line - 1]);
  }
  process.stdout.write(JSON.stringify(refused));`;

test("a literal that is spread into an object is refused everywhere, and the time of day in pure folders", () => {
  const spread = ["f({ ...{ a, b }, c });", "f({ ...({ a } as const), c });", "f({ ...({ a } satisfies A), c });"];
  const clock = "f(new Date());";
  const right = ["f({ ...other, c });", "f({ ...(isWanted ? { a } : {}), c });", 'f([...["--flag", value], c]);'];
  const expected = {
    "src/agent/sample.ts": spread,
    "src/ui/web/sample.tsx": spread,
    "test/lab/sample.ts": spread,
    "src/cluster/core/sample.test.ts": spread,
    "src/cluster/core/sample.ts": [...spread, clock],
  };
  const text = [...spread, clock, ...right].join("\n");
  const args = ["--input-type=module", "--eval", PROGRAM, text, ...Object.keys(expected)];
  const { stdout, stderr } = spawnSync(process.execPath, args, { cwd: root, encoding: "utf8" });
  expect(stderr).toBe("");
  expect(JSON.parse(stdout)).toEqual(expected);
});
