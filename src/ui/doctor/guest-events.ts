/** Reads events: of a ProtectedVM, of the VirtualMachineInstances of its sides and of its GuestPair. */
import { isEventOf, listEventSubjects } from "../core/event-subjects.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { KubeEvent } from "../../cluster/core/objects/object-views.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import { GUEST_LABEL, vmiAnnotations } from "../../api/vmi-contract.ts";
import { kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import type { DoctorContext } from "./doctor-context.ts";

/** Skips namespaces that cannot be read, so a tenant sees only its own. */
export async function listEvents(
  context: DoctorContext,
  vms: readonly ProtectedVmView[],
): Promise<readonly KubeEvent[]> {
  const subjects = listEventSubjects(vms, context.systemNamespace);
  const own = new Set(vms.map(({ metadata }) => metadata.namespace ?? ""));
  const namespaces = [...new Set(subjects.map(({ namespace }) => namespace))];
  const lists = await Promise.all(
    namespaces.map((namespace) => {
      const events = listObjects<KubeEvent>(context, kinds.event, { namespace });
      return own.has(namespace) ? events : events.catch(() => []);
    }),
  );
  return lists.flat().filter((event) => isEventOf(event, subjects));
}

/** True if the object was created for a guest. */
export const isForGuest = ({ metadata }: KubeObject): boolean =>
  metadata.labels?.[GUEST_LABEL] !== undefined || metadata.annotations?.[vmiAnnotations.guest] !== undefined;
