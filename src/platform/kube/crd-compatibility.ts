/**
 * CRD compatibility: applies Twinrun's objects to a server that has the CRDs of an earlier release.
 *
 * A rollback restores the CRDs first and replaces the agents last, and users upgrade images before CRDs. Server-side
 * apply then rejects a whole object for one undeclared field. The status would go stale, and the operator would
 * consider an unprotected VM protected. So the rejected fields are omitted, and the rest is applied.
 */
import { isJson, isSameJson, type Json, readText } from "../../lib/json-merge.ts";
import { monotonicMs } from "../telemetry/clock.ts";
import type { Log } from "../telemetry/log.ts";
import { KubeFailure } from "./kube-failure.ts";
import type { KubeObject } from "./kube-object.ts";

/**
 * A field to omit. `path` has field names and no list indexes. With `item`, only the matching items of that list are omitted.
 */
type Omission = {
  readonly path: readonly string[];
  readonly item?: { readonly field: string; readonly value: string };
};

type CachedOmissions = { readonly sinceMs: number; readonly omissions: Map<string, Omission> };

/** After this time the full object is tried again, because CRD updates are not watched. */
const OMISSION_TTL_MS = 60_000;

export class CrdCompatibility {
  readonly #log: Log;
  readonly #nowMs: () => number;
  /** By kind. */
  readonly #cached = new Map<string, CachedOmissions>();

  constructor(log: Log, nowMs: () => number = monotonicMs) {
    this.#log = log;
    this.#nowMs = nowMs;
  }

  /** Calls `send` until the server accepts the pruned `intent`. Other errors are rethrown. */
  async apply<T extends KubeObject, Result>(intent: T, send: (pruned: T) => Promise<Result>): Promise<Result> {
    let pruned = omitAll(intent, [...(this.#getCached(intent.kind)?.omissions.values() ?? [])]);
    for (;;) {
      try {
        return await send(pruned);
      } catch (error) {
        const omissions = parseOmissions(error);
        const smaller = omitAll(pruned, omissions);
        if (isSameJson(smaller, pruned)) {
          throw error;
        }
        this.#recordOmissions(intent.kind, omissions);
        pruned = smaller;
      }
    }
  }

  #getCached(kind: string): CachedOmissions | undefined {
    const cached = this.#cached.get(kind);
    return cached !== undefined && this.#nowMs() - cached.sinceMs < OMISSION_TTL_MS ? cached : undefined;
  }

  #recordOmissions(kind: string, omissions: readonly Omission[]): void {
    const cached = this.#getCached(kind) ?? { sinceMs: this.#nowMs(), omissions: new Map<string, Omission>() };
    this.#cached.set(kind, cached);
    for (const omission of omissions) {
      const { path, item } = omission;
      const field = `${path.join(".")}${item === undefined ? "" : `[${item.field}=${item.value}]`}`;
      if (!cached.omissions.has(field)) {
        cached.omissions.set(field, omission);
        this.#log.warn({ kind, field }, "the CustomResourceDefinition is of an earlier release; a field is left out");
      }
    }
  }
}

/** A list item selector, such as `[node="a.example"]` or `[0]`. */
const SELECTOR = /\[(?:"(?:[^"\\]|\\.)*"|[^\]"])*\]/g;
const UNDECLARED = /(?:^|\s)\.([\w.]+): field not declared in schema/g;
/**
 * Later releases have more fault codes, and a status is still correct without one of its faults. That does not hold for
 * other values that a CRD rejects, such as a role.
 */
const FAULT_FIELD = /^(status\.(?:\w+\.)*faults)\.(\w+)$/;
const REFUSED_VALUE = /^(?:Invalid|Unsupported) value: "([^"]*)"/;

/** The server names only the first undeclared field of each object, in the message, with status 500. */
function parseOmissions(error: unknown): readonly Omission[] {
  if (!(error instanceof KubeFailure) || !("says" in error.detail)) {
    return [];
  }
  const { detail } = error;
  const undeclared = [...detail.says.replaceAll(SELECTOR, "").matchAll(UNDECLARED)];
  const faults = (detail.code === "Refused" ? detail.fields : []).flatMap(({ field: fieldPath, message }) => {
    const [, list, field = ""] = FAULT_FIELD.exec(fieldPath.replaceAll(SELECTOR, "")) ?? [];
    const value = REFUSED_VALUE.exec(message)?.[1];
    return list === undefined || value === undefined ? [] : [{ path: list.split("."), item: { field, value } }];
  });
  return [...undeclared.map(([, path = ""]) => ({ path: path.split(".") })), ...faults];
}

const omitAll = <T>(object: T, omissions: readonly Omission[]): T =>
  omissions.reduce((left, omission) => omit(left, omission) as T, object);

function omit(value: unknown, omission: Omission): unknown {
  if (Array.isArray(value)) {
    return value.map((each) => omit(each, omission));
  }
  return isJson(value) ? omitFromObject(value, omission) : value;
}

function omitFromObject(object: Json, { path: [name = "", ...below], ...rest }: Omission): Json {
  const { [name]: found, ...others } = object;
  const { item } = rest;
  if (found === undefined) {
    return object;
  }
  if (below.length > 0) {
    return { ...object, [name]: omit(found, { ...rest, path: below }) };
  }
  return item === undefined || !Array.isArray(found)
    ? others
    : { ...object, [name]: found.filter((each) => readText(each, item.field) !== item.value) };
}
