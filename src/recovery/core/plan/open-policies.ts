/**
 * Network isolation check for a pod. NetworkPolicies are additive: traffic that any one of them allows passes.
 *
 * https://kubernetes.io/docs/concepts/services-networking/network-policies/
 */
import { type Json, readObject, readObjects, readText } from "../../../lib/json-merge.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";

/** Finds the first policy that allows traffic to or from a pod with these labels. */
export const findOpenPolicy = (
  policies: readonly ClusterObject[],
  labels: Readonly<Record<string, string>>,
): ClusterObject | undefined =>
  policies.find(({ spec }) => allowsTraffic(spec) && isSelected(readObject(spec, "podSelector"), labels));

const allowsTraffic = (spec: Json | undefined): boolean =>
  [...readRules(spec, "ingress"), ...readRules(spec, "egress")].length > 0;

const readRules = (spec: Json | undefined, direction: "ingress" | "egress"): readonly Json[] =>
  readObjects(spec, direction);

function isSelected(selector: Json, labels: Readonly<Record<string, string>>): boolean {
  const equal = Object.entries(readObject(selector, "matchLabels")).every(([name, value]) => labels[name] === value);
  return equal && readObjects(selector, "matchExpressions").every((expression) => meetsExpression(expression, labels));
}

type Meets = (value: string | undefined, values: readonly unknown[]) => boolean;

const OPERATORS: Readonly<Record<string, Meets>> = {
  In: (value, values) => value !== undefined && values.includes(value),
  NotIn: (value, values) => value === undefined || !values.includes(value),
  Exists: (value) => value !== undefined,
  DoesNotExist: (value) => value === undefined,
};

function meetsExpression(expression: Json, labels: Readonly<Record<string, string>>): boolean {
  const values = expression["values"];
  const meets = OPERATORS[readText(expression, "operator") ?? ""];
  return meets?.(labels[readText(expression, "key") ?? ""], Array.isArray(values) ? values : []) ?? true;
}
