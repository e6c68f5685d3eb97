/**
 * Advice on making a persistent change to the KubeVirt object. On OpenShift and elsewhere it is owned by a
 * HyperConverged, whose operator reverts direct changes but applies a JSON patch from an annotation. GitOps tools also
 * revert changes.
 */
import { isJson, type Json, readPath } from "../../../lib/json-merge.ts";
import type { KubeVirt } from "./object-views.ts";
import { findGitOpsTool } from "./gitops-tools.ts";

export type KubeVirtChange = {
  /** The field of the spec that `at` starts from. Default: configuration. */
  readonly section?: "infra";
  readonly at: readonly string[];
} & (Appended | Replaced);

/** Appends to a list, creating it if necessary. */
type Appended = { readonly member: string };
/** The value replaces whatever is at the path. */
type Replaced = { readonly value: Json };

const PATCH_ANNOTATION = "kubevirt.kubevirt.io/jsonpatch";

export function adviseChange(kubevirt: KubeVirt, relative: KubeVirtChange): string {
  const change = { ...relative, at: [relative.section ?? "configuration", ...relative.at] };
  const { namespace = "kubevirt", name, ownerReferences = [] } = kubevirt.metadata;
  const owner = ownerReferences.find(({ controller }) => controller === true) ?? ownerReferences[0];
  if (owner?.kind === "HyperConverged") {
    const operations = JSON.stringify([encodeOperation(kubevirt, change)]);
    return (
      `kubectl annotate -n ${namespace} hyperconverged ${owner.name} '${PATCH_ANNOTATION}=${operations}' ` +
      "(if it has this annotation, add the operation to its list; its operator reverts direct changes to the KubeVirt object)"
    );
  }
  const patch = JSON.stringify({ spec: encodeMerge(kubevirt, change) });
  const manager = owner === undefined ? findGitOpsTool(kubevirt.metadata) : `${owner.kind} ${owner.name}`;
  return manager === undefined
    ? `kubectl -n ${namespace} patch kubevirt ${name} --type=merge -p '${patch}'`
    : `${manager} owns KubeVirt ${name} and would revert a patch; set this there: ${patch}`;
}

/** Checks a feature gate that is off by default. */
export function hasFeatureGate({ spec }: KubeVirt, gate: string): boolean {
  const { featureGates = [], disabledFeatureGates = [] } = spec?.configuration?.developerConfiguration ?? {};
  return featureGates.includes(gate) && !disabledFeatureGates.includes(gate);
}

export const adviseGate = (kubevirt: KubeVirt, gate: string): string =>
  adviseChange(kubevirt, { at: ["developerConfiguration", "featureGates"], member: gate });

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

const read = ({ spec }: KubeVirt, path: readonly string[]): unknown => readPath(spec, ...path);

const nest = (path: readonly string[], value: unknown): unknown =>
  path.reduceRight((inner: unknown, key) => ({ [key]: inner }), value);

/** A merge patch replaces an entire list, so it repeats the current members. Objects are merged, and null removes a field. */
function encodeMerge(kubevirt: KubeVirt, change: KubeVirtChange): unknown {
  const before = read(kubevirt, change.at);
  if ("member" in change) {
    return nest(change.at, [...listOf(before), change.member]);
  }
  const others = isJson(before) ? Object.keys(before).filter((key) => !(key in change.value)) : [];
  return nest(change.at, { ...Object.fromEntries(others.map((key) => [key, null])), ...change.value });
}

/** A JSON patch needs an existing parent, so it targets the first missing path segment. */
function encodeOperation(kubevirt: KubeVirt, change: KubeVirtChange): Json {
  const missingAt = change.at.findIndex((_, index) => read(kubevirt, change.at.slice(0, index + 1)) === undefined);
  const depth = missingAt < 0 ? change.at.length : missingAt + 1;
  const pointer = ["", "spec", ...change.at.slice(0, depth)].join("/");
  const below = change.at.slice(depth);
  if ("value" in change) {
    return { op: "add", path: pointer, value: nest(below, change.value) };
  }
  return missingAt < 0
    ? { op: "add", path: `${pointer}/-`, value: change.member }
    : { op: "add", path: pointer, value: nest(below, [change.member]) };
}
