/** Client of KubeVirt's subresource `expand-vm-spec`, for the operator and for doctor. See spec-expansion.ts. */
import { isJson, type Json, mergeJson, readObject, asObject } from "../../lib/json-merge.ts";
import { sha256 } from "../../lib/sha.ts";
import { type ClusterReader, isTolerableKubeError } from "../../platform/kube/cluster-reader.ts";
import { hasKubeCode, type KubeFailure } from "../../platform/kube/kube-failure.ts";
import {
  encodeExpansionRequest,
  type ExpansionResult,
  extractExpansionPatch,
  formatPresets,
} from "../core/objects/spec-expansion.ts";
import type { VmSpec } from "../../api/kube-types.ts";

/** Sends the spec of a VirtualMachine in `namespace` to KubeVirt, and returns it expanded. Throws a KubeFailure. */
export type SpecExpander = (namespace: string, spec: Json) => Promise<Json>;

/** The patch goes into an annotation of the GuestPair, and a tenant can write a preference of any size. */
const PATCH_LENGTH_MAX = 32_768;
const MESSAGE_LENGTH_MAX = 500;

const NAMESPACES = {
  apiVersion: "subresources.kubevirt.io/v1",
  kind: "Namespace",
  plural: "namespaces",
  namespaced: false,
};

export const createSpecExpander =
  ({ cluster, call }: ClusterReader): SpecExpander =>
  async (namespace, spec) => {
    const machine = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata: { namespace }, spec };
    const ref = { kind: NAMESPACES, name: namespace };
    return readObject(await cluster.putSubresource(ref, "expand-vm-spec", machine, call), "spec");
  };

/** Leaves out the run strategy and the template's annotations, which change in a failover: that must not depend on KubeVirt's API. */
export const digestSpec = (spec: VmSpec): string =>
  sha256(JSON.stringify([spec.instancetype, spec.preference, asObject(spec.template?.spec)])).slice(0, 16);

export async function requestExpansion(expand: SpecExpander, namespace: string, spec: Json): Promise<ExpansionResult> {
  const request = encodeExpansionRequest(spec);
  try {
    const patch = extractExpansionPatch(request, await expand(namespace, request));
    if (JSON.stringify(patch).length > PATCH_LENGTH_MAX) {
      return { tag: "refused", message: `${formatPresets(spec)}: the settings exceed ${PATCH_LENGTH_MAX} characters` };
    }
    const ownsMemory = (isJson(spec["instancetype"]) && (await rejectsMemory(expand, namespace, request))) || undefined;
    return { tag: "expanded", expansion: { digest: digestSpec(spec), patch, ownsMemory } };
  } catch (error) {
    if (!isTolerableKubeError(error)) {
      throw error;
    }
    const message = `KubeVirt did not expand ${formatPresets(spec)}: ${explain(error).slice(0, MESSAGE_LENGTH_MAX)}`;
    return { tag: error.detail.code === "Refused" ? "refused" : "unavailable", message };
  }
}

const explain = ({ detail, message }: KubeFailure): string =>
  detail.code === "Refused" ? [detail.says, ...detail.fields.map((field) => field.message)].join(": ") : message;

async function rejectsMemory(expand: SpecExpander, namespace: string, request: Json): Promise<boolean> {
  try {
    await expand(namespace, mergeJson(request, { template: { spec: { domain: { memory: {} } } } }));
    return false;
  } catch (error) {
    if (hasKubeCode(error, "Refused")) {
      return true;
    }
    throw error;
  }
}
