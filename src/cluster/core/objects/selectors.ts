/**
 * Kubernetes label selectors and node selector terms.
 *
 * https://kubernetes.io/docs/concepts/scheduling-eviction/assign-pod-node/
 */
import { isJson, type Json, readObject, readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import type { ClusterNode } from "./cluster-objects.ts";
import type { Labels } from "./placement-rule.ts";

export const readStringList = (value: unknown, field: string): readonly string[] => {
  const list = readPath(value, field);
  return Array.isArray(list) ? list.map(String) : [];
};

type Test = (value: string | undefined, values: readonly string[]) => boolean;

const toInteger = (text = ""): number => (/^[+-]?[0-9]+$/.test(text) ? Number(text) : NaN);

const OPERATORS: Readonly<Record<string, Test>> = {
  In: (value, values) => value !== undefined && values.includes(value),
  NotIn: (value, values) => value === undefined || !values.includes(value),
  Exists: (value) => value !== undefined,
  DoesNotExist: (value) => value === undefined,
  Gt: (value, [bound]) => toInteger(value) > toInteger(bound),
  Lt: (value, [bound]) => toInteger(value) < toInteger(bound),
};

/** An operator of a later Kubernetes version is left to the scheduler. */
const meetsAll = (labels: Labels, requirements: readonly Json[]): boolean =>
  requirements.every((requirement) => {
    const test = OPERATORS[readText(requirement, "operator") ?? ""];
    return test?.(readText(labels, readText(requirement, "key") ?? ""), readStringList(requirement, "values")) ?? true;
  });

/** An absent selector matches nothing, and an empty one everything. */
export const matchesLabelSelector = (labels: Labels, selector: unknown): boolean =>
  isJson(selector) &&
  Object.entries(readObject(selector, "matchLabels")).every(([key, value]) => labels[key] === value) &&
  meetsAll(labels, readObjects(selector, "matchExpressions"));

/** An empty term matches no node. */
export function matchesNodeTerm({ metadata: { name, labels = {} } }: ClusterNode, term: Json): boolean {
  const [expressions, fields] = [readObjects(term, "matchExpressions"), readObjects(term, "matchFields")];
  return (
    expressions.length + fields.length > 0 &&
    meetsAll(labels, expressions) &&
    meetsAll({ "metadata.name": name }, fields)
  );
}

/** Formats a label selector or a node selector term, such as `app=db, rack In (1, 2)`. */
export function formatSelector(selector: unknown): string {
  const labels = Object.entries(readObject(selector, "matchLabels")).map(([key, value]) => `${key}=${String(value)}`);
  const requirements = [...readObjects(selector, "matchExpressions"), ...readObjects(selector, "matchFields")].map(
    (requirement) => {
      const values = readStringList(requirement, "values");
      const list = values.length === 0 ? "" : ` (${values.join(", ")})`;
      return `${readText(requirement, "key") ?? ""} ${readText(requirement, "operator") ?? ""}${list}`;
    },
  );
  return [...labels, ...requirements].join(", ") || "{}";
}
