/** Renders the chart of an earlier release, without a cluster. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { extractCommit } from "../e2e/releases.ts";
import { type ChartObject, type Json, parseObjects, runHelmWithValues } from "./chart.ts";

export function renderRelease(name: string, values: Json, ...flags: string[]): readonly ChartObject[] {
  const tree = mkdtempSync(join(tmpdir(), "twinrun-earlier-"));
  try {
    extractCommit(name, tree, "charts");
    const { status, stdout, stderr } = runHelmWithValues(
      values,
      "template",
      "twinrun",
      join(tree, "charts/twinrun"),
      ...flags,
    );
    if (status !== 0) {
      throw new Error(`helm template failed: ${stderr}`);
    }
    return parseObjects(stdout);
  } finally {
    rmSync(tree, { recursive: true });
  }
}
