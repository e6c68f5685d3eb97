/** What `install` does with the values that a Helm release has stored: which the chart does not know, and which are secret. */
import { isJson, isSameJson, type Json, readObject, readObjects, readPath, readText } from "../../lib/json-merge.ts";
import { isSecretName } from "../../lib/secret-names.ts";

/** Map keys and list indexes. */
export type ValuePath = readonly string[];

const listEntries = (value: unknown): readonly (readonly [string, unknown])[] =>
  typeof value === "object" && value !== null ? Object.entries(value) : [];

/**
 * Lists the values whose name the chart's JSON schema refuses. A known name with a wrong value is left for Helm to refuse, because
 * its default could be another store or hook mode.
 */
export function listUnknownValues(schema: Json, values: Json): readonly ValuePath[] {
  const resolve = (node: Json): readonly Json[] => {
    const target = readText(node, "$ref")?.split("/").slice(1);
    const parts = [...(target === undefined ? [] : [readObject(schema, ...target)]), ...readObjects(node, "allOf")];
    return [node, ...parts.flatMap(resolve)];
  };
  const visit = (nodes: readonly Json[], value: unknown, path: ValuePath): readonly ValuePath[] =>
    listEntries(value).flatMap(([name, child]) => {
      const rules = nodes
        .flatMap(resolve)
        .map((node) =>
          Array.isArray(value) ? node["items"] : (readPath(node, "properties", name) ?? node["additionalProperties"]),
        );
      return rules.includes(false) ? [[...path, name]] : visit(rules.filter(isJson), child, [...path, name]);
    });
  return visit([schema], values, []);
}

/** A map that this leaves empty stays, because its name alone may count, as with a vault's site. */
export function omitValues(values: Json, paths: readonly ValuePath[]): Json {
  const omit = (value: unknown, rest: readonly ValuePath[]): unknown => {
    if (rest.length === 0) {
      return value;
    }
    const entries = listEntries(value).flatMap(([name, child]) => {
      const own = rest.filter(([first]) => first === name).map((path) => path.slice(1));
      return own.some((path) => path.length === 0) ? [] : [[name, omit(child, own)] as const];
    });
    return Array.isArray(value) ? entries.map(([, child]) => child) : Object.fromEntries(entries);
  };
  return omit(values, paths) as Json;
}

/** Lists the values in which two revisions differ, and which `given` does not set. A list counts as a whole. */
export function listUndecidedValues(one: unknown, other: unknown, given: unknown): readonly ValuePath[] {
  if (given !== undefined && !isJson(given)) {
    return [];
  }
  if (!isJson(one) && !isJson(other)) {
    return isSameJson(one, other) ? [] : [[]];
  }
  const names = new Set([one, other].filter(isJson).flatMap((each) => Object.keys(each)));
  return [...names].flatMap((name) =>
    listUndecidedValues(readPath(one, name), readPath(other, name), readPath(given, name)).map((path) => [
      name,
      ...path,
    ]),
  );
}

/** A text may be secret, so only switches and numbers are shown. */
export function formatValue(values: Json, path: ValuePath): string {
  const value = path.reduce<unknown>((parent, name) => new Map(listEntries(parent)).get(name), values);
  return typeof value === "boolean" || typeof value === "number" ? `${path.join(".")}=${value}` : path.join(".");
}

/** A chat's webhook and a heartbeat service have their token in the URL's path. */
const SECRET_PATH = /^watchdog[.](webhook|outside)[.]url$/;
/** Elsewhere a name such as `tlsSecret` only refers to a Secret. */
const FREE_NAMES = /extraEnv|annotations/i;

const isSecretVariable = (entry: unknown): boolean =>
  readPath(entry, "value") !== undefined && isSecretName(readText(entry, "name") ?? "");

/** Lists the values that look secret. A list counts as a whole, because Helm would not merge a part of it. */
export function listSecretValues(values: Json, hasSecret: (text: string) => boolean): readonly ValuePath[] {
  const isSecret = (value: unknown, path: ValuePath): boolean => {
    if (typeof value === "object") {
      return isSecretVariable(value) || listEntries(value).some(([, child]) => isSecret(child, []));
    }
    const [parent = "", name = ""] = path.slice(-2);
    return (
      SECRET_PATH.test(path.join(".")) ||
      (FREE_NAMES.test(parent) && isSecretName(name)) ||
      (typeof value === "string" && hasSecret(value))
    );
  };
  const visit = (value: unknown, path: ValuePath): readonly ValuePath[] =>
    isJson(value)
      ? Object.entries(value).flatMap(([name, child]) => visit(child, [...path, name]))
      : isSecret(value, path)
        ? [path]
        : [];
  return visit(values, []);
}
