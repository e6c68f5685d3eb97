/** Each patch of test/bugs has to make `make test` fail (docs/development/testing.md). This test only keeps them applicable. */
import { expect, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { paths, root } from "./repository.ts";

test.each(paths.filter((path) => path.startsWith("test/bugs/")))("%s applies", (path) => {
  const applied = spawnSync("git", ["apply", "--check", path], { cwd: root, encoding: "utf8" });
  expect(applied).toMatchObject({ stderr: "", status: 0 });
});
