/** Calls of KubeVirt's subresources of a VMI and of its VirtualMachine. */
import type { ProtectedVm } from "../api/protected-vm.ts";
import { encodeLastRequest, isRepeatedRequest, POWER_ERROR_ANNOTATION, powerAnnotations } from "../api/requests.ts";
import { encodeDelayedReset, findDelayedReset } from "../cluster/core/objects/delayed-reset.ts";
import type { Action, PlannedEvent } from "../cluster/core/guest/plan-types.ts";
import { RESET_EVENT } from "./core/power/power-plan.ts";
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
  if (command.verb === "reset") {
    const ref = { kind: cachedKinds.protectedVm, namespace, name };
    // A reset is not idempotent, and the cache may still have a request that was sent.
    const request = findResetRequest(await cluster.read<KubeObject>(ref));
    if (request !== undefined) {
      await cluster.patch(ref, { metadata: { annotations: await reset(cluster, command, request, record) } });
    }
    return;
  }
  await send(cluster, command).catch((error: unknown) => {
    // Otherwise the VMI is in that state already, or has ended.
    if (!hasKubeCode(error, "Conflict", "NotFound")) {
      record({ type: "Warning", reason: "PowerRefused", message: formatFailure(command, error) });
    }
  });
}

function findResetRequest(vm: KubeObject | undefined): string | undefined {
  const annotations = vm?.metadata.annotations;
  const wasSent = isRepeatedRequest(annotations, powerAnnotations.reset) || findDelayedReset(annotations) !== undefined;
  return wasSent ? undefined : annotations?.[powerAnnotations.reset];
}

/** Returns the annotations that record the result. */
async function reset(
  cluster: CommandCluster,
  command: InstanceCommand,
  request: string,
  record: (event: PlannedEvent) => void,
): Promise<Readonly<Record<string, string | null>>> {
  const completed = { [powerAnnotations.reset]: null, ...encodeLastRequest(powerAnnotations.reset, request) };
  try {
    await send(cluster, command);
    record(RESET_EVENT);
    return { [POWER_ERROR_ANNOTATION]: null, ...completed };
  } catch (error) {
    if (command.delayed !== undefined && isTimeout(error)) {
      return encodeLastRequest(powerAnnotations.reset, encodeDelayedReset(command.delayed, request));
    }
    const message = `${formatFailure(command, error)}; use kubectl twinrun restart --force, which also works before KubeVirt 1.5`;
    record({ type: "Warning", reason: "PowerRefused", message });
    return { [POWER_ERROR_ANNOTATION]: message, ...completed };
  }
}

const send = (cluster: CommandCluster, { name, verb }: InstanceCommand): Promise<unknown> =>
  cluster.putSubresource({ kind: verb === "restart" ? vmKind : kind, ...name }, verb, {});

/** virt-api reports its own timeout as an internal error, in the words of Go's HTTP client. */
const isTimeout = (error: unknown): boolean =>
  hasKubeCode(error, "TimedOut") || /deadline exceeded|Client\.Timeout/.test(messageOf(error));

const formatFailure = ({ verb }: InstanceCommand, error: unknown): string =>
  `KubeVirt did not ${verb} the VM: ${messageOf(error)}`;
