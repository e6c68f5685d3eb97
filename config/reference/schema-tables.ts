/** Field tables of a JSON schema. */
import { stringify } from "yaml";
import { code, formatEntries, formatParagraph, type ReferenceEntry } from "./markdown.ts";

export type JsonSchema = {
  readonly type?: string | readonly string[];
  readonly description?: string;
  readonly default?: unknown;
  readonly enum?: readonly unknown[];
  readonly format?: string;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly additionalProperties?: JsonSchema | boolean;
  readonly items?: JsonSchema;
  readonly anyOf?: readonly JsonSchema[];
  readonly allOf?: readonly JsonSchema[];
};

export const formatValue = (value: unknown): string =>
  code(stringify(value, { collectionStyle: "flow", lineWidth: 0 }).trim());

/** The defaults of an object's fields have rows of their own. */
const formatDefault = (field: JsonSchema): string =>
  field.properties === undefined ? formatValue(field.default) : "see its fields";

/** Larger maximums only bound the integer's width. */
const MEANINGFUL_MAXIMUM = 2 ** 31 - 2;

export function formatType(schema: JsonSchema): string {
  if (schema.enum !== undefined) {
    return schema.enum
      .filter((value) => value !== "")
      .map(formatValue)
      .join(", ");
  }
  const own = [schema.type ?? []].flat().map((type) => formatSingleType(type, schema));
  const types = own.length > 0 ? own : (schema.anyOf ?? schema.allOf ?? []).map(formatType);
  return [...new Set(types)].filter((type) => type !== "" && type !== "null").join(" or ");
}

const formatPlural = (schema: JsonSchema): string => formatType(schema).replaceAll(/(?<=^| or )[a-z]+(?<!s)\b/g, "$&s");

function formatSingleType(type: string, schema: JsonSchema): string {
  const { items = {}, additionalProperties: values, minimum, maximum = Infinity } = schema;
  switch (type) {
    case "array":
      return `list of ${formatPlural(items)}`.replace(/ of $/, "");
    case "object":
      return typeof values === "object" ? `map of ${formatPlural(values)}` : type;
    case "string":
      return schema.format === "date-time" ? "timestamp" : type;
    default:
      return minimum !== undefined && maximum <= MEANINGFUL_MAXIMUM ? `${type} (${minimum} to ${maximum})` : type;
  }
}

/** The element of a list or map, with its notation in a path; any other schema is returned as it is. */
function findElement(schema: JsonSchema): readonly [suffix: string, element: JsonSchema] {
  const { items, additionalProperties: values } = schema;
  return items !== undefined ? ["[]", items] : typeof values === "object" ? [".NAME", values] : ["", schema];
}

type Section = { readonly path: string; readonly schema: JsonSchema; readonly description?: string | undefined };

/** An object with more fields gets a table of its own. */
const INLINE_FIELDS_MAX = 5;

const countFields = ({ properties = {} }: JsonSchema): number =>
  Object.values(properties).reduce((count, field) => count + 1 + countFields(findElement(field)[1]), 0);

/** A table of the schema's fields, followed by a subsection for each large nested object. */
export function formatFieldTables({ path, schema, description = "" }: Section): readonly string[] {
  const subsections: Section[] = [];
  const listEntries = ({ properties = {}, required = [] }: JsonSchema, prefix: string): readonly ReferenceEntry[] =>
    Object.entries(properties).flatMap(([key, field]) => {
      const name = prefix + key;
      const [suffix, element] = findElement(field);
      const unset = required.includes(key) ? "required" : undefined;
      const entry = {
        name,
        type: formatType(field),
        default: "default" in field ? formatDefault(field) : unset,
        description: field.description,
      };
      if (countFields(element) <= INLINE_FIELDS_MAX) {
        return [entry, ...listEntries(element, `${name}${suffix}.`)];
      }
      subsections.push({ path: `${path}${path === "" ? "" : "."}${name}${suffix}`, schema: element });
      return [{ ...entry, type: `${entry.type}, see below` }];
    });
  const table = formatEntries("Field", listEntries(schema, ""));
  return [
    path === "" ? "" : `### ${code(path)}`,
    formatParagraph(description),
    table,
    ...subsections.flatMap(formatFieldTables),
  ];
}
