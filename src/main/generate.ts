/**
 * `node src/main/generate.ts [--dir DIR]`
 *
 * Writes what is generated from src/api into DIR (default: the checkout): crds/PLURAL.yaml for each custom resource, and
 * the same into charts/twinrun/files/crds, as a chart can read only what is in its own directory.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { stringify } from "yaml";
import { encodeCrd } from "../api/custom-resource.ts";
import { customResources } from "../api/custom-resources.ts";
import { parseFlags, parseFlagsOrExit } from "../platform/linux/flag-parser.ts";

const HEADER = "# Generated from src/api by make generate: change it there.\n";
const checkout = resolve(import.meta.dirname, "../..");

const flags = { dir: { value: "DIR", default: checkout, help: "the checkout to write to" } };
const program = { name: "node src/main/generate.ts", summary: "Writes the CRDs from src/api.", flags };
const values = parseFlagsOrExit(program, (args) => parseFlags(flags, args));
for (const directory of ["crds", "charts/twinrun/files/crds"]) {
  mkdirSync(join(values.dir, directory), { recursive: true });
  for (const resource of customResources) {
    // Kubernetes reads YAML 1.1, in which an unquoted Off is a boolean.
    const yaml = stringify(encodeCrd(resource), { lineWidth: 100, aliasDuplicateObjects: false, compat: "yaml-1.1" });
    writeFileSync(join(values.dir, directory, `${resource.plural}.yaml`), HEADER + yaml);
  }
}
