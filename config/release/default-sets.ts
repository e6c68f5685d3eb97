/** The sets of chart defaults that installations can have. Each gets its own install file and Kustomize overlay. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { checkout } from "./version.ts";

/** Returns the `compatibilityVersion` of each set, oldest first. */
export function listDefaultSets(): readonly string[] {
  const text = readFileSync(join(checkout, "charts/twinrun/files/stricter-defaults.yaml"), "utf8");
  const rows = Object.values(parse(text) as Readonly<Record<string, { readonly since: string }>>);
  const versions = new Set(["0.1.0", ...rows.map(({ since }) => since)]);
  return [...versions].sort(new Intl.Collator("en", { numeric: true }).compare);
}
