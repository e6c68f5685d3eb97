/** Detection of GitOps tools, which revert manual changes. */
import type { ObjectMeta } from "../../../api/object-meta.ts";

const TRACKING_KEYS: readonly { readonly tool: "Argo CD" | "Flux"; readonly keys: readonly string[] }[] = [
  { tool: "Argo CD", keys: ["argocd.argoproj.io/tracking-id", "argocd.argoproj.io/instance"] },
  { tool: "Flux", keys: ["kustomize.toolkit.fluxcd.io/name", "helm.toolkit.fluxcd.io/name"] },
];

/** Finds the GitOps tool that manages an object, by its labels and annotations. */
export function findGitOpsTool(metadata: Partial<ObjectMeta> | undefined): "Argo CD" | "Flux" | undefined {
  const keys = Object.keys({ ...metadata?.labels, ...metadata?.annotations });
  return TRACKING_KEYS.find((entry) => entry.keys.some((key) => keys.includes(key)))?.tool;
}
