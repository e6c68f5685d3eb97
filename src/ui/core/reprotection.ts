/** The ProtectedVM for a VirtualMachine with an unfinished change; see change-task.ts. */
import type { ChangeTask } from "../api/change-task.ts";
import { ALLOW_RESTART_ANNOTATION } from "../../api/requests.ts";
import { mergeJson } from "../../lib/json-merge.ts";
import type { NewProtectedVm } from "./new-protection.ts";
import type { ObjectHead } from "../../cluster/core/objects/object-views.ts";

/**
 * Recreates the ProtectedVM, always for this VirtualMachine regardless of the annotation's content. A recovered guest
 * is a VirtualMachine by now, and must not be restored from its recovery point again.
 */
export function encodeReprotection({ protection }: ChangeTask, { metadata }: ObjectHead): NewProtectedVm {
  const { name, labels, annotations, spec } = protection;
  return {
    metadata: {
      name,
      namespace: metadata.namespace ?? "",
      labels,
      annotations: { ...annotations, [ALLOW_RESTART_ANNOTATION]: "true" },
    },
    spec: mergeJson(spec, {
      recoverFrom: null,
      virtualMachineTemplate: null,
      virtualMachineRef: { name: metadata.name },
    }),
  };
}
