/**
 * Network isolation check for a pod. NetworkPolicies are additive: traffic that any one of them allows passes.
 *
 * https://kubernetes.io/docs/concepts/services-networking/network-policies/
 */
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import type { Unchecked, LabelSelector } from "../../../api/kube-types.ts";
import { asObject, asObjects, asText, asStrings } from "../../../lib/json-merge.ts";

type PolicySpec = Unchecked<{ ingress: object[]; egress: object[] }> & { readonly podSelector?: LabelSelector };
type Labels = Readonly<Record<string, string>>;

/** Finds the first policy that allows traffic to or from a pod with these labels. */
export const findOpenPolicy = (policies: readonly ClusterObject[], labels: Labels): ClusterObject | undefined =>
  policies.find(({ spec = {} }) => isOpen(spec, labels));

function isOpen({ ingress, egress, podSelector }: PolicySpec, labels: Labels): boolean {
  const { matchLabels, matchExpressions } = asObject(podSelector);
  return (
    asObjects(ingress).length + asObjects(egress).length > 0 &&
    Object.entries(asObject(matchLabels)).every(([name, value]) => labels[name] === value) &&
    asObjects(matchExpressions).every(
      ({ key, operator, values }) =>
        OPERATORS[asText(operator) ?? ""]?.(labels[asText(key) ?? ""], asStrings(values)) ?? true,
    )
  );
}

type Meets = (value: string | undefined, values: readonly string[]) => boolean;

const OPERATORS: Readonly<Record<string, Meets>> = {
  In: (value, values) => value !== undefined && values.includes(value),
  NotIn: (value, values) => value === undefined || !values.includes(value),
  Exists: (value) => value !== undefined,
  DoesNotExist: (value) => value === undefined,
};
