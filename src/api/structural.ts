/**
 * Conversion of zod schemas to structural CRD schemas (apiextensions.k8s.io/v1 JSONSchemaProps).
 *
 * z.toJSONSchema does most of it. This file adds a few rewrites, rules that zod checks in code and the API server in
 * CEL, and schema invariants. The API server silently drops unknown keywords and rejects other errors only at
 * installation, so a violated invariant is an assertion that names the path: it is a bug in Twinrun.
 */
import { z } from "zod";
import { assert } from "../lib/assert.ts";
import { omitUndefined } from "../lib/omit-undefined.ts";

export type SchemaNode = Readonly<Record<string, unknown>>;

/** A rule in CEL; `message` completes "FIELD: ...", `fieldPath` names a field below the object the rule is about. */
export type CelRule = {
  readonly rule: string;
  readonly message: string;
  readonly fieldPath?: `.${string}`;
  /** The rule also applies where there is no `oldSelf`. */
  readonly optionalOldSelf?: true;
};

const VALIDATIONS = "x-kubernetes-validations";

/** One rule, two evaluators: `cel` for the API server, `predicate` for everything that parses with zod. */
export function withRule<S extends z.ZodType>(schema: S, cel: CelRule, predicate: (value: z.output<S>) => boolean): S {
  const path = cel.fieldPath?.slice(1).split(".") ?? [];
  return addRule(schema.refine(predicate, { error: cel.message, path }), schema, cel);
}

/** A rule about `self` and `oldSelf`. Only the API server sees both, so zod has nothing to check. */
export function withTransitionRule<S extends z.ZodType>(schema: S, cel: CelRule): S {
  return addRule(schema, schema, cel);
}

function addRule<S extends z.ZodType>(schema: S, described: S, cel: CelRule): S {
  const meta = described.meta() ?? {};
  const earlier = (meta[VALIDATIONS] ?? []) as readonly CelRule[];
  return schema.meta({ ...meta, [VALIDATIONS]: [...earlier, cel] });
}

/** A third-party object: fields in `shape` are validated, all others are preserved. */
export function openObject<Shape extends z.core.$ZodLooseShape>(shape: Shape): z.ZodObject<Shape, z.core.$loose> {
  return z.looseObject(shape, { error: "an object" }).meta({ "x-kubernetes-preserve-unknown-fields": true });
}

/** The structural schema of user input: fields with a default are not required. */
export function encodeStructural(schema: z.ZodType): SchemaNode {
  const root = z.toJSONSchema(schema, {
    target: "openapi-3.0",
    io: "input",
    reused: "inline",
    cycles: "throw",
    unrepresentable: "throw",
    override: ({ jsonSchema }) => rewrite(jsonSchema),
  });
  const structural = expandDefaults(root);
  assertInvariants(structural, "");
  return structural;
}

/**
 * Expands a default of `{}`. The API server applies nested defaults only when an object is written; at installation it
 * checks the default against the CEL rules as is, and a rule about a missing field fails.
 */
function expandDefaults(node: SchemaNode): SchemaNode {
  const properties = mapValues(node["properties"] as Readonly<Record<string, SchemaNode>> | undefined, expandDefaults);
  const items = node["items"] === undefined ? undefined : expandDefaults(node["items"] as SchemaNode);
  return {
    ...node,
    ...(node["properties"] === undefined ? {} : { properties }),
    ...omitUndefined({ items }),
    ...(node["default"] === undefined ? {} : { default: applyDefaults(properties, node["default"]) }),
  };
}

/** The properties' defaults are already expanded. */
function applyDefaults(properties: Readonly<Record<string, SchemaNode>>, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return value;
  }
  const missing = Object.entries(properties).filter(([, { default: inner }]) => inner !== undefined);
  return { ...Object.fromEntries(missing.map(([name, { default: inner }]) => [name, inner])), ...value };
}

function mapValues<Value>(
  record: Readonly<Record<string, Value>> | undefined,
  change: (value: Value) => Value,
): Readonly<Record<string, Value>> {
  return Object.fromEntries(Object.entries(record ?? {}).map(([name, value]) => [name, change(value)]));
}

function rewrite(node: Record<string, unknown>): void {
  if (node["additionalProperties"] === false || isOpen(node)) {
    delete node["additionalProperties"]; // The API server prunes unknown fields by default; preserving them has its own keyword.
  }
  if (isOpen(node) && Object.keys(node["properties"] ?? {}).length === 0) {
    delete node["properties"];
  }
  if (node["maximum"] === Number.MAX_SAFE_INTEGER) {
    delete node["maximum"];
  }
}

type Invariant = { readonly message: string; readonly isBroken: (node: SchemaNode) => boolean };

const KEYWORDS = new Set([
  "type",
  "format",
  "description",
  "default",
  "enum",
  "pattern",
  "minLength",
  "maxLength",
  "minimum",
  "maximum",
  "minItems",
  "maxItems",
  "minProperties",
  "maxProperties",
  "required",
  "properties",
  "additionalProperties",
  "items",
  VALIDATIONS,
  "x-kubernetes-preserve-unknown-fields",
  "x-kubernetes-list-type",
  "x-kubernetes-list-map-keys",
  "x-kubernetes-map-type",
]);

const isOpen = (node: SchemaNode): boolean => node["x-kubernetes-preserve-unknown-fields"] === true;
const isText = (node: SchemaNode): boolean => node["type"] === "string";
const isFreeForm = (node: SchemaNode): boolean => node["enum"] === undefined && node["format"] === undefined;

const INVARIANTS: readonly Invariant[] = [
  {
    message: "has a keyword that Kubernetes refuses or that nothing here needed before",
    isBroken: (node) => Object.keys(node).some((keyword) => !KEYWORDS.has(keyword)),
  },
  { message: "needs a type", isBroken: (node) => node["type"] === undefined },
  {
    message: "is a struct and a map at once",
    isBroken: (node) => node["properties"] !== undefined && node["additionalProperties"] !== undefined,
  },
  {
    message: "needs a maximum length: the API server estimates the cost of CEL rules by it",
    isBroken: (node) =>
      (isText(node) && isFreeForm(node) && node["maxLength"] === undefined) ||
      (node["type"] === "array" && node["maxItems"] === undefined) ||
      (node["additionalProperties"] !== undefined && node["maxProperties"] === undefined),
  },
  { message: "needs a list type", isBroken: (node) => node["type"] === "array" && !("x-kubernetes-list-type" in node) },
  {
    message: "has a pattern with look-around, which RE2 does not have",
    isBroken: (node) => typeof node["pattern"] === "string" && /\(\?<?[=!]/.test(node["pattern"]),
  },
];

function assertInvariants(node: SchemaNode, path: string): void {
  for (const { message, isBroken } of INVARIANTS) {
    assert(!isBroken(node), `${path === "" ? "/" : path}: ${message}`);
  }
  for (const [name, child] of Object.entries((node["properties"] ?? {}) as Record<string, SchemaNode>)) {
    assertInvariants(child, `${path}/${name}`);
  }
  for (const keyword of ["items", "additionalProperties"]) {
    const child = node[keyword] as SchemaNode | undefined;
    if (child !== undefined) {
      assertInvariants(child, `${path}/${keyword}`);
    }
  }
}
