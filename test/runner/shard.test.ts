/** The table of test/shards.ts against the files of this repository. */
import { expect, test } from "@jest/globals";
import { posix } from "node:path";
import { expectNone, paths, read, sources } from "../repository.ts";
import { shardGroups, shards } from "../shards.ts";
import { findTestFiles, listStepFiles } from "./shard.ts";

const steps = shards.flatMap((shard) => shard.steps.map((step) => ({ shard, step, files: listStepFiles(step) })));

test("each test file is in exactly one shard", () => {
  const homes = steps.filter(({ step }) => !("isRepeat" in step));
  expectNone(
    paths
      .filter((path) => path.endsWith(".test.ts"))
      .map((path) => ({
        path,
        names: homes.filter(({ files }) => files.includes(path)).map(({ shard }) => shard.name),
      }))
      .filter(({ names }) => names.length !== 1)
      .map(({ path, names }) => `${path} is in [${names.join(", ")}]: name it once in test/shards.ts`),
  );
});

test("names are unique, and patterns, ignored paths and set-up targets exist", () => {
  const names = [...shards.map(({ name }) => name), ...shardGroups.keys()];
  expect([...new Set(names)]).toEqual(names);
  const patterns = steps.flatMap(({ step }) => ("files" in step ? step.files : []));
  expectNone(patterns.filter((pattern) => findTestFiles([pattern]).length === 0));
  const ignored = new Set(shards.flatMap(({ ignores }) => ignores));
  expectNone([...ignored].filter((prefix) => !paths.some((path) => path.startsWith(prefix))));
  const words = read("Makefile").text.split(/[\s:]+/);
  expectNone(shards.flatMap(({ setup }) => setup).filter((target) => !words.includes(target)));
});

test("no shard ignores a file that its tests import", () => {
  const imports = new Map(
    sources.map(({ path, text }) => [
      path,
      [...text.matchAll(/ from "([.][^"]+)";/g)].map(([, name = ""]) => posix.join(path, "..", name)),
    ]),
  );
  expectNone(
    steps.flatMap(({ shard, step, files }) => {
      const reached = new Set("script" in step ? step.script.slice(0, 1) : files);
      for (const path of reached) {
        imports.get(path)?.forEach((imported) => reached.add(imported));
      }
      return [...reached]
        .filter((path) => !files.includes(path) && shard.ignores.some((prefix) => path.startsWith(prefix)))
        .map((path) => `${shard.name}: ${path}`);
    }),
  );
});
