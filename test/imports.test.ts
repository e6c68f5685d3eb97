/** Tests of the import rules, on a valid tree and on one with a violation of each kind of rule. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, posix } from "node:path";
import { expectNone, paths, root } from "./repository.ts";

const tool = join(root, "node_modules/dependency-cruiser/bin/dependency-cruiser.mjs");
const config = join(root, "config/tools/dependency-cruiser.mjs");
const { default: rules } = (await import(config)) as {
  readonly default: { readonly forbidden: readonly { readonly name: string }[] };
};

/** The imports of each file: paths within the tree, and packages. */
type Tree = Readonly<Record<string, readonly string[]>>;

const rightTree: Tree = {
  "src/main/agent.ts": ["src/agent/agent.ts"],
  "src/agent/agent.ts": ["src/cluster/core/pair/choice.ts", "node:fs"],
  "src/agent/agent.test.ts": ["src/agent/agent.ts", "test/lab/host.ts"],
  "src/agent/launch/launcher.ts": ["src/platform/linux/state-file.ts"],
  "src/platform/linux/state-file.ts": [],
  "src/api/fields.ts": ["zod"],
  "src/cluster/core/pair/choice.ts": ["src/cluster/core/guest/seen.ts", "src/api/fields.ts"],
  "src/cluster/core/guest/seen.ts": ["src/lib/text.ts"],
  "src/lib/text.ts": [],
  "src/platform/memory/copy.ts": ["koffi"],
  "test/lab/host.ts": ["a-test-tool"],
};

/** Keyed by the rule that the first file of each violates. */
const wrong: Readonly<Record<string, Tree>> = {
  "no-cycles": { "src/lib/one.ts": ["src/lib/other.ts"], "src/lib/other.ts": ["src/lib/one.ts"] },
  "no-cycles-in-tests": { "test/lab/one.ts": ["test/lab/other.ts"], "test/lab/other.ts": ["test/lab/one.ts"] },
  "no-orphans": { "src/platform/net/alone.ts": [] },
  "pure-folders-do-no-io": { "src/replication/core/wrong.ts": ["node:fs"] },
  "zod-only-at-the-border": { "src/cluster/core/wrong.ts": ["zod"] },
  "ffi-only-in-memory": { "src/platform/qemu/wrong.ts": ["koffi"] },
  "only-declared-packages": { "src/platform/kube/wrong.ts": ["a-test-tool"] },
  "object-types-are-not-loaded": { "src/cluster/core/loaded.ts": ["@kubevirt-ui-ext/kubevirt-api"] },
  resolvable: { "test/lab/wrong.ts": ["test/lab/missing.ts"] },
  "nothing-imports-main": { "test/lab/starter.ts": ["src/main/agent.ts"] },
  "tests-stay-out": { "src/cluster/hook/wrong.ts": ["test/lab/host.ts"] },
  "replication-uses-only-what-it-may": { "src/replication/engine/wrong.ts": ["src/agent/agent.ts"] },
  "pure-folders-use-pure-folders": { "src/agent/core/wrong.ts": ["src/agent/agent.ts"] },
  "programs-load-only-what-they-may": { "src/main/engine.ts": ["src/api/fields.ts"] },
  "cluster-core-guest-uses-only-what-it-may": {
    "src/cluster/core/guest/wrong.ts": ["src/cluster/core/pair/choice.ts"],
  },
};

let directory = "";
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-imports-"));
});
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const write = (path: string, text: string): void => {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
};

/** Lists the rules that `tree` violates, each with the offending file. Its external imports are provided. */
function listViolations(name: string, tree: Tree): readonly string[] {
  const place = join(directory, name);
  const dependencies = { koffi: "1.0.0", zod: "1.0.0" };
  const devDependencies = { "a-test-tool": "1.0.0", "@kubevirt-ui-ext/kubevirt-api": "1.0.0" };
  write(join(place, "package.json"), JSON.stringify({ type: "module", dependencies, devDependencies }));
  write(join(place, "tsconfig.json"), JSON.stringify({ include: ["src", "test"] }));
  for (const dependency of Object.keys({ ...dependencies, ...devDependencies })) {
    const directory = join(place, "node_modules", dependency);
    write(join(directory, "package.json"), JSON.stringify({ name: dependency, version: "1.0.0", main: "main.js" }));
    write(join(directory, "main.js"), "");
  }
  for (const [path, imports] of Object.entries(tree)) {
    const named = imports.map((each) => (each.endsWith(".ts") ? `./${posix.relative(dirname(path), each)}` : each));
    write(join(place, path), named.map((each) => `import ${JSON.stringify(each)};\n`).join(""));
  }
  const args = [tool, "--config", config, "--output-type", "json", "src", "test"];
  const { stdout, stderr } = spawnSync(process.execPath, args, { cwd: place, encoding: "utf8" });
  expect(stderr).toBe("");
  const { summary } = JSON.parse(stdout) as {
    readonly summary: { readonly violations: readonly { readonly from: string; readonly rule: { name: string } }[] };
  };
  return summary.violations.map(({ from, rule }) => `${rule.name}: ${from}`).sort();
}

test("valid imports pass", () => {
  expect(listViolations("right", rightTree)).toEqual([]);
});

test("every kind of wrong import is named, and nothing else", () => {
  const files = Object.values(wrong).reduce((all, tree) => ({ ...all, ...tree }), rightTree);
  const expected = Object.entries(wrong).map(([rule, tree]) => `${rule}: ${Object.keys(tree)[0] ?? ""}`);
  expect(listViolations("wrong", files)).toEqual(expected.sort());
});

test("every folder of src has its rule, and no rule is left of one that is gone", () => {
  const ruled = rules.forbidden.flatMap(
    ({ name }) => /^([a-z]+|live-protection)-uses-only-what-it-may$/.exec(name)?.[1] ?? [],
  );
  const folders = new Set(paths.flatMap((path) => /^src\/([a-z-]+)\//.exec(path)?.[1] ?? []));
  folders.delete("main"); // Its files wire everything.
  expectNone([...folders].filter((directory) => !ruled.includes(directory)));
  expectNone(ruled.filter((directory) => !folders.has(directory)));
});
