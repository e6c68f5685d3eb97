/** Generator of the reference pages. `make generate` runs it, and test/reference.test.ts fails if a page is out of date. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateAnnotationsPage } from "./annotations-page.ts";
import { generateApiPage } from "./api-page.ts";
import { generateCliPage } from "./cli-page.ts";
import { generateConfigFilesPage } from "./config-files-page.ts";
import { generateHelmValuesPage } from "./helm-values-page.ts";

const root = join(import.meta.dirname, "../..");
const read = (path: string): string => readFileSync(join(root, path), "utf8");

export const REFERENCE_PAGES: Readonly<Record<string, () => string>> = {
  "docs/reference/annotations.md": () => generateAnnotationsPage(read("config/reference/annotations.yaml")),
  "docs/reference/cli.md": generateCliPage,
  "docs/reference/config-files.md": generateConfigFilesPage,
  "docs/reference/helm-values.md": () =>
    generateHelmValuesPage(read("charts/twinrun/values.yaml"), read("charts/twinrun/values.schema.json")),
  "docs/reference/api.md": generateApiPage,
};

if (import.meta.main) {
  for (const [path, generate] of Object.entries(REFERENCE_PAGES)) {
    writeFileSync(join(root, path), generate());
  }
}
