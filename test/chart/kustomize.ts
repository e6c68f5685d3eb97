/**
 * Generator of config/kustomize/base, for users without Helm: the chart rendered without values. `make generate` runs this file,
 * and templates.test.ts checks the result.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { templateChart } from "./chart.ts";

export const kustomizeBasePath = join(import.meta.dirname, "../../config/kustomize/base/twinrun.yaml");

const head = "# Made of charts/twinrun by make generate, with the values it has: change it there.\n";

/** Omits hooks, which kustomize does not support. */
export function renderKustomizeBase(): string {
  const { status, stdout, stderr } = templateChart({}, "--no-hooks");
  if (status !== 0) {
    throw new Error(`helm template failed: ${stderr}`);
  }
  return `${head}${stdout.replaceAll("app.kubernetes.io/managed-by: Helm", "app.kubernetes.io/managed-by: kustomize")}`;
}

if (import.meta.main) {
  const remedy = findRemedy(["helm"]);
  if (remedy === undefined) {
    writeFileSync(kustomizeBasePath, renderKustomizeBase());
  } else {
    process.stderr.write(`config/kustomize was not regenerated: ${remedy}\n`);
  }
}
