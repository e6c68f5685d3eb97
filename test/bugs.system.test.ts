/**
 * Each patch of test/bugs has to make `make test` fail (docs/development/testing.md). This test keeps the patches applicable, and
 * the tests that find them in that target.
 */
import { describe, expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { paths, read, root } from "./repository.ts";
import { listStepFiles } from "./runner/shard.ts";
import { shards } from "./shards.ts";

const inMakeTest = shards.find(({ name }) => name === "test")?.steps.flatMap((step) => listStepFiles(step));

describe.each(paths.filter((path) => path.startsWith("test/bugs/")))("%s", (path) => {
  test("applies", () => {
    const applied = spawnSync("git", ["apply", "--check", path], { cwd: root, encoding: "utf8" });
    expect(applied).toMatchObject({ stderr: "", status: 0 });
  });

  test("names a test of make test", () => {
    expect(inMakeTest).toContain(/^Fails (\S+)\n/.exec(read(path).text)?.[1]);
  });
});
