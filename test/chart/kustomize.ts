/**
 * Generator of config/kustomize, for users without Helm: the chart rendered without values as the base, and an overlay for each
 * set of defaults. `make generate` runs this file, and templates.test.ts and default-sets.test.ts check the result.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { stringify } from "yaml";
import { listDefaultSets } from "../../config/release/default-sets.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { type ChartObject, type Json, parseObjects, templateChart } from "./chart.ts";

export const kustomizeBasePath = join(import.meta.dirname, "../../config/kustomize/base/twinrun.yaml");
export const overlayPathOf = (version: string): string => join(kustomizeBasePath, `../../defaults-${version}`);

const head = "# Made of charts/twinrun by make generate, with the values it has: change it there.\n";

/** Omits hooks, which kustomize does not support. */
export function renderKustomizeBase(values: Json = {}): string {
  const { status, stdout, stderr } = templateChart(values, "--no-hooks");
  if (status !== 0) {
    throw new Error(`helm template failed: ${stderr}`);
  }
  return `${head}${stdout.replaceAll("app.kubernetes.io/managed-by: Helm", "app.kubernetes.io/managed-by: kustomize")}`;
}

export function indexManifest(text: string): ReadonlyMap<string, ChartObject> {
  // Kubernetes reads a file mode such as 0440 as octal, which YAML 1.2 writes as 0o440.
  const objects = parseObjects(text.replaceAll(/(?<=[mM]ode: )0(?=\d)/g, "0o"));
  return new Map(objects.map((each) => [[each.kind, each.metadata.namespace, each.metadata.name].join(), each]));
}

const isCollection = (value: unknown): value is Json => typeof value === "object" && value !== null;
const lengthOf = (value: unknown): number | undefined => (Array.isArray(value) ? value.length : undefined);
const formatYaml = (value: unknown): string =>
  stringify(value, { version: "1.1", lineWidth: 110, blockQuote: "literal" });

/** Returns a JSON Patch (RFC 6902). A list that changes its length is replaced whole. */
function diff(before: unknown, value: unknown, path = ""): readonly Json[] {
  if (isDeepStrictEqual(before, value)) {
    return [];
  }
  if (isCollection(before) && isCollection(value) && lengthOf(before) === lengthOf(value)) {
    return Object.keys({ ...before, ...value }).flatMap((key) =>
      diff(before[key], value[key], `${path}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`),
    );
  }
  return [value === undefined ? { op: "remove", path } : { op: before === undefined ? "add" : "replace", path, value }];
}

function planPatch(before: ChartObject, after: ChartObject | undefined): readonly Json[] {
  const { apiVersion, kind } = before;
  const { name, namespace } = before.metadata;
  if (after === undefined) {
    return [{ patch: formatYaml({ $patch: "delete", apiVersion, kind, metadata: { name, namespace } }) }];
  }
  const operations = diff(before, after);
  return operations.length === 0 ? [] : [{ target: { kind, name, namespace }, patch: formatYaml(operations) }];
}

function writeOverlay(base: ReadonlyMap<string, ChartObject>, version: string): void {
  const objects = indexManifest(renderKustomizeBase({ compatibilityVersion: version }));
  const added = [...objects].flatMap(([key, object]) => (base.has(key) ? [] : [formatYaml(object)]));
  const kustomization = {
    apiVersion: "kustomize.config.k8s.io/v1beta1",
    kind: "Kustomization",
    resources: added.length === 0 ? ["../base"] : ["../base", "objects.yaml"],
    patches: [...base].flatMap(([key, object]) => planPatch(object, objects.get(key))),
  };
  const directory = overlayPathOf(version);
  const comment = `# Generated from charts/twinrun with compatibilityVersion=${version} by make generate: change it there.\n`;
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory);
  writeFileSync(join(directory, "kustomization.yaml"), comment + formatYaml(kustomization));
  if (added.length > 0) {
    writeFileSync(join(directory, "objects.yaml"), comment + added.join("---\n"));
  }
}

if (import.meta.main) {
  const remedy = findRemedy(["helm"]);
  if (remedy === undefined) {
    const text = renderKustomizeBase();
    writeFileSync(kustomizeBasePath, text);
    const base = indexManifest(text);
    for (const version of listDefaultSets()) {
      writeOverlay(base, version);
    }
  } else {
    process.stderr.write(`config/kustomize was not regenerated: ${remedy}\n`);
  }
}
