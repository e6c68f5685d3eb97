/**
 * JSON object helpers: tolerant reads, and JSON merge patches (RFC 7386: null removes a field, and a list is replaced
 * entirely).
 */
export type Json = Readonly<Record<string, unknown>>;

export function isJson(value: unknown): value is Json {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Empty unless the text is a JSON object. For annotations and other text that someone may have edited. */
export function parseJsonObject(text = ""): Json {
  try {
    const parsed: unknown = JSON.parse(text || "{}");
    return isJson(parsed) ? parsed : {};
  } catch {
    return {};
  }
}

/** The value at the end of the path; undefined if the path does not exist. */
export function readPath(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce<unknown>((at, name) => (isJson(at) && Object.hasOwn(at, name) ? at[name] : undefined), value);
}

/** What should be a list, in an object that nothing has validated. The number stands for any other value. */
export type UncheckedList<Item> = readonly Item[] | number | null;

export const asText = (value: unknown): string | undefined =>
  typeof value === "string" && value !== "" ? value : undefined;

export const asObject = <T extends object>(value: T | null | undefined): Partial<T> => (isJson(value) ? value : {});

/** Skips any item that is no object. */
export const asObjects = <T extends object>(list: UncheckedList<T | null> | undefined): readonly T[] =>
  Array.isArray(list) ? (list.filter(isJson) as T[]) : [];

export const asStrings = (list: unknown): readonly string[] => (Array.isArray(list) ? list.map(String) : []);

export const readText = (value: unknown, ...path: readonly string[]): string | undefined =>
  asText(readPath(value, ...path));

export const readObject = (value: unknown, ...path: readonly string[]): Json =>
  asObject(readPath(value, ...path) as Json);

export const readObjects = (value: unknown, ...path: readonly string[]): readonly Json[] =>
  asObjects(readPath(value, ...path) as UncheckedList<Json>);

/** Applies the merge patch to `target` and returns the result. */
export function mergeJson(target: Json, patch: Json): Json {
  const merged: Record<string, unknown> = { ...target };
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) {
      Reflect.deleteProperty(merged, name);
    } else if (isJson(value)) {
      const before = merged[name];
      merged[name] = mergeJson(isJson(before) ? before : {}, value);
    } else if (value !== undefined) {
      merged[name] = value;
    }
  }
  return merged;
}

/** The patch that turns `from` into `to`; empty if they are equal. */
export function diffJson(from: Json, to: Json): Json {
  const patch: Record<string, unknown> = {};
  for (const name of new Set([...Object.keys(from), ...Object.keys(to)])) {
    const [before, after] = [from[name], to[name]];
    if (isJson(before) && isJson(after)) {
      const inner = diffJson(before, after);
      if (Object.keys(inner).length > 0) {
        patch[name] = inner;
      }
    } else if (!isSameJson(before, after)) {
      patch[name] = after ?? null;
    }
  }
  return patch;
}

/** Compares two values. The order of fields does not count, and an undefined field counts as missing. */
export function isSameJson(a: unknown, b: unknown): boolean {
  if (isJson(a) && isJson(b)) {
    const names = new Set([...Object.keys(a), ...Object.keys(b)]);
    return [...names].every((name) => isSameJson(a[name], b[name]));
  }
  if (Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((item, index) => isSameJson(item, b[index]));
  }
  return a === b;
}

/** Checks that `superset` contains `subset`. Objects may have extra fields, but lists must have the same length. */
export function hasJson(superset: unknown, subset: unknown): boolean {
  if (isJson(subset)) {
    return (
      isJson(superset) &&
      Object.entries(subset).every(([name, value]) => value === undefined || hasJson(superset[name], value))
    );
  }
  if (Array.isArray(subset)) {
    const items: readonly unknown[] = subset;
    return (
      Array.isArray(superset) &&
      superset.length === items.length &&
      items.every((item, at) => hasJson(superset[at], item))
    );
  }
  return superset === subset;
}
