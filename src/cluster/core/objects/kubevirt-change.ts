/**
 * The command that changes the KubeVirt object of a cluster, in the way in which it stays changed. On OpenShift and elsewhere the
 * object belongs to a HyperConverged, whose operator takes back what anybody else writes; it adds what an annotation of its own
 * object says, as a JSON patch. Tools that go by Git take changes back, too.
 */
import { isJson, type Json, readPath } from "../../../lib/json-merge.ts";
import { type KubeVirt } from "./object-views.ts";
import { findGitTool } from "./owners.ts";

/** `at` is below spec.configuration. */
export type KubeVirtChange =
  /** One more member of a list, which may not be there yet. */
  | { readonly at: readonly string[]; readonly member: string }
  /** The value replaces whatever is at the path. */
  | { readonly at: readonly string[]; readonly value: Json };

const PATCH_ANNOTATION = "kubevirt.kubevirt.io/jsonpatch";

export function adviseChange(kubevirt: KubeVirt, change: KubeVirtChange): string {
  const { namespace = "kubevirt", name, ownerReferences = [] } = kubevirt.metadata;
  const owner = ownerReferences.find(({ controller }) => controller === true) ?? ownerReferences[0];
  if (owner?.kind === "HyperConverged") {
    const operations = JSON.stringify([encodeOperation(kubevirt, change)]);
    return (
      `kubectl annotate -n ${namespace} hyperconverged ${owner.name} '${PATCH_ANNOTATION}=${operations}' ` +
      "(if it has this annotation, add the operation to its list; its operator takes a change of the KubeVirt object back)"
    );
  }
  const patch = JSON.stringify({ spec: { configuration: encodeMerge(kubevirt, change) } });
  const keeper = owner === undefined ? findGitTool(kubevirt.metadata) : `${owner.kind} ${owner.name}`;
  return keeper === undefined
    ? `kubectl -n ${namespace} patch kubevirt ${name} --type=merge -p '${patch}'`
    : `${keeper} owns KubeVirt ${name} and would take a patch back: set there ${patch}`;
}

export const adviseGate = (kubevirt: KubeVirt, gate: string): string =>
  adviseChange(kubevirt, { at: ["developerConfiguration", "featureGates"], member: gate });

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

const read = ({ spec }: KubeVirt, path: readonly string[]): unknown => readPath(spec, "configuration", ...path);

const nest = (path: readonly string[], value: unknown): unknown =>
  path.reduceRight((inner: unknown, key) => ({ [key]: inner }), value);

/** A merge patch replaces a list whole, so it repeats the present members. Objects are merged, and null removes a field. */
function encodeMerge(kubevirt: KubeVirt, change: KubeVirtChange): unknown {
  const before = read(kubevirt, change.at);
  if ("member" in change) {
    return nest(change.at, [...listOf(before), change.member]);
  }
  const others = isJson(before) ? Object.keys(before).filter((key) => !(key in change.value)) : [];
  return nest(change.at, { ...Object.fromEntries(others.map((key) => [key, null])), ...change.value });
}

/** A JSON patch adds to what is there: the place is the first part of the path that is missing. */
function encodeOperation(kubevirt: KubeVirt, change: KubeVirtChange): Json {
  const missingAt = change.at.findIndex((_, index) => read(kubevirt, change.at.slice(0, index + 1)) === undefined);
  const depth = missingAt < 0 ? change.at.length : missingAt + 1;
  const place = ["", "spec", "configuration", ...change.at.slice(0, depth)].join("/");
  const below = change.at.slice(depth);
  if ("value" in change) {
    return { op: "add", path: place, value: nest(below, change.value) };
  }
  return missingAt < 0
    ? { op: "add", path: `${place}/-`, value: change.member }
    : { op: "add", path: place, value: nest(below, [change.member]) };
}
