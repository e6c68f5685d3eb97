/**
 * Reference page of the chart's values. values.schema.json supplies names and types, values.yaml defaults and descriptions.
 *
 * A value's description is the comment directly above its key. A value without a default is commented out
 * (`# nodePort: 30443`).
 */
import { present } from "../../src/lib/assert.ts";
import { parse } from "yaml";
import { code, formatEntries, formatPage, formatParagraph, type ReferenceEntry } from "./markdown.ts";
import { formatType, formatValue, type JsonSchema } from "./schema-tables.ts";

const INTRODUCTION =
  "The values of the Twinrun chart. The chart rejects unknown names. Secrets that a value names must be in the release " +
  "namespace. To install the chart, see docs/start/install.md.";

/** Keys that mean the same in every component. Without a comment they inherit the first one. */
const SHARED_KEYS = [
  ...["registry", "repository", "tag", "digest", "pullPolicy", "logLevel", "resources", "podAnnotations", "podLabels"],
  ...["nodeSelector", "tolerations", "priorityClassName", "affinity", "topologySpreadConstraints"],
  ...["extraEnv", "extraEnvFrom", "extraVolumes", "extraVolumeMounts"],
];

/** The comment of each key that begins a line, by its dotted path and in the order of the file. */
function readComments(values: string): ReadonlyMap<string, string> {
  const comments = new Map<string, string>();
  const path: string[] = [];
  const uncommented = values.replaceAll(/^( *)# ([a-z]\w*: (?:\w+|""|\[\]))$/gm, "$1$2");
  for (const [, lines = "", indent = "", key = ""] of uncommented.matchAll(/^((?: *#.*\n)*)( *)(\w+):/gm)) {
    path.splice(indent.length / 2, Infinity, key);
    const first = [...comments].find(([name]) => name.endsWith(`.${key}`))?.[1] ?? "";
    const own = lines
      .replaceAll(/^ *# ?/gm, "")
      .replaceAll("\n", " ")
      .trim();
    comments.set(path.join("."), own === "" && SHARED_KEYS.includes(key) ? first : own);
  }
  return comments;
}

function parseSchema(text: string): JsonSchema {
  const { $defs } = JSON.parse(text) as { readonly $defs: Readonly<Record<string, unknown>> };
  const resolve = (_key: string, value: { readonly $ref?: string } | null): unknown =>
    value?.$ref === undefined ? value : JSON.parse(JSON.stringify($defs[value.$ref.replace("#/$defs/", "")]), resolve);
  return JSON.parse(text, resolve) as JsonSchema;
}

export function generateHelmValuesPage(values: string, schemaText: string): string {
  const comments = readComments(values);
  const names = [...comments.keys()];
  const defaults = parse(values) as unknown;
  const isGroup = (name: string): boolean =>
    !name.endsWith(".resources") && names.some((other) => other.startsWith(`${name}.`));
  const listEntries = ({ properties }: JsonSchema, parent: unknown, prefix: string): readonly ReferenceEntry[] =>
    Object.entries(present(properties, `the schema of ${prefix}`)).flatMap(([key, schema]) => {
      const name = prefix + key;
      const value = (parent as Readonly<Record<string, unknown>>)[key];
      const formatted = value === undefined ? undefined : formatValue(value);
      const entry = { name, type: formatType(schema), default: formatted, description: comments.get(name) };
      if (!isGroup(name)) {
        return [entry];
      }
      const hasOwnRow = prefix !== "" && entry.description !== "";
      return [...(hasOwnRow ? [{ ...entry, default: "see below" }] : []), ...listEntries(schema, value, `${name}.`)];
    });
  const entries = listEntries(parseSchema(schemaText), defaults, "").toSorted(
    (one, other) => names.indexOf(one.name) - names.indexOf(other.name),
  );
  const formatMatching = (pattern: RegExp): string =>
    formatEntries(
      "Value",
      entries.filter(({ name }) => pattern.test(name)),
    );
  const sections = names
    .filter((name) => !name.includes(".") && isGroup(name))
    .flatMap((name) => [
      `## ${code(name)}`,
      formatParagraph(comments.get(name) ?? ""),
      formatMatching(new RegExp(`^${name}[.]`)),
    ]);
  return formatPage("Helm values", "charts/twinrun/values.yaml", INTRODUCTION, [
    "## General",
    formatMatching(/^\w+$/),
    ...sections,
  ]);
}
