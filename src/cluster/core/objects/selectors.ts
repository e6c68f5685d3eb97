/**
 * Kubernetes label selectors and node selector terms.
 *
 * https://kubernetes.io/docs/concepts/scheduling-eviction/assign-pod-node/
 */
import { isJson, asText, asStrings, asObject, asObjects } from "../../../lib/json-merge.ts";
import type { ClusterNode } from "./cluster-objects.ts";
import type { Labels } from "./placement-rule.ts";
import type { Unchecked, LabelSelector, NodeSelectorTerm } from "../../../api/kube-types.ts";

type Requirement = Unchecked<{ key: string; operator: string; values: string[] }>;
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
const meetsAll = (labels: Labels, requirements: readonly Requirement[]): boolean =>
  requirements.every((requirement) => {
    const test = OPERATORS[asText(requirement.operator) ?? ""];
    return test?.(asText(labels[asText(requirement.key) ?? ""]), asStrings(requirement.values)) ?? true;
  });

/** An absent selector matches nothing, and an empty one everything. */
export const matchesLabelSelector = (labels: Labels, selector: LabelSelector | null | undefined): boolean =>
  isJson(selector) &&
  Object.entries(asObject(selector.matchLabels)).every(([key, value]) => labels[key] === value) &&
  meetsAll(labels, asObjects(selector.matchExpressions));

/** An empty term matches no node. */
export function matchesNodeTerm({ metadata: { name, labels = {} } }: ClusterNode, term: NodeSelectorTerm): boolean {
  const [expressions, fields] = [asObjects(term.matchExpressions), asObjects(term.matchFields)];
  return (
    expressions.length + fields.length > 0 &&
    meetsAll(labels, expressions) &&
    meetsAll({ "metadata.name": name }, fields)
  );
}

/** Formats a label selector or a node selector term, such as `app=db, rack In (1, 2)`. */
export function formatSelector(given: (LabelSelector & NodeSelectorTerm) | null | undefined): string {
  const selector = asObject(given);
  const labels = Object.entries(asObject(selector.matchLabels)).map(([key, value]) => `${key}=${String(value)}`);
  const requirements = [...asObjects(selector.matchExpressions), ...asObjects(selector.matchFields)].map(
    (requirement) => {
      const values = asStrings(requirement.values);
      const list = values.length === 0 ? "" : ` (${values.join(", ")})`;
      return `${asText(requirement.key) ?? ""} ${asText(requirement.operator) ?? ""}${list}`;
    },
  );
  return [...labels, ...requirements].join(", ") || "{}";
}
