/** Each flag of a released plugin, with a few values, must mean the same to today's parser. */
import { expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { listEarlierReleases } from "../../config/release/tags.ts";
import { checkout } from "../../config/release/version.ts";
import { extractCommit } from "../e2e/releases.ts";
import type { CommandLineComparison } from "./compare-command-lines.ts";

test.each(listEarlierReleases())(
  "the command lines of $name keep their meaning",
  ({ ref }) => {
    const tree = mkdtempSync(join(tmpdir(), "twinrun-earlier-"));
    try {
      extractCommit(ref, tree, "src", "package.json");
      symlinkSync(join(checkout, "node_modules"), join(tree, "node_modules"));
      const args = ["--no-warnings", join(import.meta.dirname, "compare-command-lines.ts"), tree];
      const { acceptedCount, changed } = JSON.parse(
        execFileSync(process.execPath, args, { encoding: "utf8" }),
      ) as CommandLineComparison;
      expect(acceptedCount).toBeGreaterThan(500);
      expect(changed).toEqual([]);
    } finally {
      rmSync(tree, { recursive: true });
    }
  },
  120_000,
);
