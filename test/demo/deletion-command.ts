import { ALLOW_DELETE_LABEL } from "../../src/api/unprotect-options.ts";

/** Deletes those of the ProtectedVMs that exist, past the chart's deletion protection. */
export function formatProtectedVmDeletion(namespace: string, ...names: readonly string[]): string {
  const scope = `protectedvm --namespace ${namespace}`;
  return [
    ...names.map((name) => `kubectl label ${scope} --field-selector metadata.name=${name} ${ALLOW_DELETE_LABEL}=true`),
    `kubectl delete ${scope} ${names.join(" ")} --ignore-not-found`,
  ].join(" && ");
}
