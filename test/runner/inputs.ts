/** The hash of everything that can change a shard's result, including uncommitted changes. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { recordsDirectory } from "./records.ts";
import { checkout, listStepFiles, type Shard } from "./shard.ts";

/** The table is no input as a whole: each shard's own entry is hashed instead. */
const neverInputs = [recordsDirectory, "test/shards.ts"];

export function hashInputs(shard: Shard, root = checkout): string {
  const own = new Set(shard.steps.flatMap((step) => listStepFiles(step, root)));
  const ignored = [...neverInputs, ...shard.ignores];
  const isInput = (path: string): boolean => {
    const testFile = path.replace(/__snapshots__\/(.+)[.]snap$/, "$1");
    return testFile.endsWith(".test.ts") ? own.has(testFile) : !ignored.some((prefix) => path.startsWith(prefix));
  };
  const listed = execFileSync("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], { cwd: root });
  const hash = createHash("sha256").update(JSON.stringify(shard.steps));
  for (const path of listed.toString().split("\0").filter(isInput).sort()) {
    if (statSync(join(root, path), { throwIfNoEntry: false })?.isFile() === true) {
      const content = readFileSync(join(root, path));
      hash.update(`${path}\0${content.length}\0`).update(content);
    }
  }
  return hash.digest("hex").slice(0, 16);
}
