/** Calls of KubeVirt's subresources of a VMI and of its VirtualMachine. */
import type { ProtectedVm } from "../api/protected-vm.ts";
import { encodeLastRequest, isRepeatedRequest, POWER_ERROR_ANNOTATION, powerAnnotations } from "../api/requests.ts";
import type { Action, PlannedEvent } from "../cluster/core/guest/plan-types.ts";
import { cachedKinds } from "../cluster/informers/object-caches.ts";
import { messageOf } from "../lib/failure.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { hasKubeCode } from "../platform/kube/kube-failure.ts";
import type { KubeObject } from "../platform/kube/kube-object.ts";

type InstanceCommand = Extract<Action, { tag: "commandInstance" }>;
type CommandCluster = Pick<Cluster, "read" | "patch" | "putSubresource">;

const apiVersion = "subresources.kubevirt.io/v1";
const kind = { ...cachedKinds.vmi, apiVersion };
const vmKind = { ...cachedKinds.machine, apiVersion };

/** If the VMI is gone, the guest is thawed on its other side once it resumes there. */
export const thawInstance = (cluster: CommandCluster, name: InstanceCommand["name"]): Promise<unknown> =>
  cluster.putSubresource({ kind, ...name }, "unfreeze", {});

/** A failure is reported as an event, and does not hold up the rest of the plan. */
export async function commandInstance(
  cluster: CommandCluster,
  command: InstanceCommand,
  { metadata: { namespace, name } }: ProtectedVm,
  record: (event: PlannedEvent) => void,
): Promise<void> {
  const ref = { kind: cachedKinds.protectedVm, namespace, name };
  const isReset = command.verb === "reset";
  // A reset is not idempotent, and the cache may still have a request that was completed.
  const request = isReset ? findResetRequest(await cluster.read<KubeObject>(ref)) : undefined;
  if (isReset && request === undefined) {
    return;
  }
  const error = await send(cluster, command);
  if (error !== undefined) {
    record({ type: "Warning", reason: "PowerRefused", message: error });
  } else if (isReset) {
    record({ type: "Normal", reason: "Reset", message: "the VM was reset" });
  }
  if (isReset) {
    const annotations = {
      [powerAnnotations.reset]: null,
      [POWER_ERROR_ANNOTATION]: error ?? null,
      ...encodeLastRequest(powerAnnotations.reset, request),
    };
    await cluster.patch(ref, { metadata: { annotations } });
  }
}

function findResetRequest(vm: KubeObject | undefined): string | undefined {
  const annotations = vm?.metadata.annotations;
  return isRepeatedRequest(annotations, powerAnnotations.reset) ? undefined : annotations?.[powerAnnotations.reset];
}

/** Returns the error message, if any. */
async function send(cluster: CommandCluster, { name, verb }: InstanceCommand): Promise<string | undefined> {
  try {
    await cluster.putSubresource({ kind: verb === "restart" ? vmKind : kind, ...name }, verb, {});
    return undefined;
  } catch (error) {
    const message = `KubeVirt did not ${verb} the VM: ${messageOf(error)}`;
    if (verb === "reset") {
      return `${message}; use kubectl twinrun restart --force, which also works before KubeVirt 1.5`;
    }
    // The VMI is in that state already, or has ended.
    return hasKubeCode(error, "Conflict", "NotFound") ? undefined : message;
  }
}
