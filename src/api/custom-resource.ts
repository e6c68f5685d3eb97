/**
 * Custom resource descriptor: names, schemas and printer columns, and the CustomResourceDefinition generated from them.
 *
 * It is shared by the CRD, the RBAC rules, the CLI and the console.
 */
import { z } from "zod";
import { readPath } from "../lib/json-merge.ts";
import { objectName, struct, time } from "./fields.ts";
import { encodeStructural, type SchemaNode } from "./structural.ts";

export const GROUP = "twinrun.dev";
const VERSION = "v1alpha1";
export const API_VERSION = `${GROUP}/${VERSION}` as const;

export type PrinterColumn = {
  readonly name: string;
  readonly type: "string" | "integer" | "number" | "date";
  readonly description: string;
  readonly jsonPath: string;
  /** A column with priority 1 is shown only by `kubectl get -o wide`. */
  readonly priority?: 1;
};

export type CustomResource = {
  readonly kind: string;
  readonly plural: string;
  readonly shortNames: readonly string[];
  readonly categories: readonly string[];
  readonly scope: "Namespaced" | "Cluster";
  readonly description: string;
  readonly spec: z.ZodType;
  readonly status: z.ZodType;
  readonly columns: readonly PrinterColumn[];
};

/** The last column of every kubectl table. */
export const ageColumn: PrinterColumn = {
  name: "Age",
  type: "date",
  description: "Time since the object was created.",
  jsonPath: ".metadata.creationTimestamp",
};

/** The metadata fields that Twinrun reads. */
const metadata = struct({
  name: objectName(),
  namespace: objectName().optional(),
  uid: z.string().optional(),
  resourceVersion: z.string().optional(),
  generation: z.int().optional(),
  creationTimestamp: time().optional(),
  deletionTimestamp: time().optional(),
  finalizers: z.array(z.string()).optional(),
  labels: z.record(z.string(), z.string()).optional(),
  annotations: z.record(z.string(), z.string()).optional(),
});

type ObjectShape<Kind extends string, Spec extends z.ZodType, Status extends z.ZodType> = {
  apiVersion: z.ZodLiteral<typeof API_VERSION>;
  kind: z.ZodLiteral<Kind>;
  metadata: typeof metadata;
  spec: Spec;
  status: z.ZodOptional<Status>;
};

/** Builds the schema of a complete object, as read from the API server or a file. */
export function objectOf<Kind extends string, Spec extends z.ZodType, Status extends z.ZodType>(
  kind: Kind,
  spec: Spec,
  status: Status,
): z.ZodObject<ObjectShape<Kind, Spec, Status>> {
  return struct({
    apiVersion: z.literal(API_VERSION, API_VERSION),
    kind: z.literal(kind, kind),
    metadata,
    spec,
    status: status.optional(),
  });
}

/** The CustomResourceDefinition as a plain object, its fields in the order in which people read them. */
export function encodeCrd(resource: CustomResource): SchemaNode {
  const { kind, plural, shortNames, categories, scope, columns } = resource;
  const singular = kind.toLowerCase();
  return {
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    metadata: { name: `${plural}.${GROUP}` },
    spec: {
      group: GROUP,
      scope,
      names: { kind, listKind: `${kind}List`, plural, singular, shortNames, categories },
      versions: [
        {
          name: VERSION,
          served: true,
          storage: true,
          subresources: { status: {} },
          additionalPrinterColumns: columns,
          schema: { openAPIV3Schema: encodeRoot(resource) },
        },
      ],
    },
  };
}

/** Written by hand, because the API server itself checks apiVersion, kind and metadata, and refuses rules about them. */
function encodeRoot({ description, spec, status }: CustomResource): SchemaNode {
  return {
    type: "object",
    description,
    required: ["spec"],
    properties: {
      apiVersion: { type: "string" },
      kind: { type: "string" },
      metadata: { type: "object" },
      spec: encodeStructural(spec),
      status: encodeStatusSchema(status),
    },
  };
}

/** Tools that follow kstatus take an object without a status for ready, so a new one starts behind its generation. */
function encodeStatusSchema(status: z.ZodType): SchemaNode {
  const schema = encodeStructural(status);
  const hasGeneration = readPath(schema, "properties", "observedGeneration") !== undefined;
  return hasGeneration ? { ...schema, default: { observedGeneration: 0 } } : schema;
}

export const OPERATOR_FIELD_MANAGER = "twinrun-operator";

/** The Lease that the leading operator renews every second. */
export const OPERATOR_LEASE = "twinrun-operator";
