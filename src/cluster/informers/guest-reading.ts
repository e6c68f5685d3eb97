/** Reads a ProtectedVM and its GuestPair. */
import { type ShownPair, type ShownVm } from "../core/objects/vm-views.ts";
import { ask, type ClusterReading, findObject, kinds, listObjects } from "../../platform/kube/cluster-reading.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { type Known } from "../../lib/known.ts";

/** Reads a ProtectedVM that must exist. */
export async function readVm(session: ClusterReading, namespace: string, name: string): Promise<ShownVm> {
  const vm = await findObject<ShownVm>(session, { kind: kinds.protectedVm, namespace, name });
  if (vm === undefined) {
    // Distinguishes a missing object from a missing CRD.
    await listObjects(session, kinds.protectedVm, { namespace });
    throw new CliFailure(
      "Failed",
      `there is no ProtectedVM ${name} in namespace ${namespace}; \`kubectl twinrun status -A\` shows all, -n names another namespace`,
    );
  }
  return vm;
}

/** The GuestPair of a ProtectedVM has the name of its guest. */
export async function askPair(
  session: ClusterReading & { readonly systemNamespace: string },
  { status }: ShownVm,
): Promise<Known<ShownPair>> {
  const name = status?.guest;
  return name === undefined
    ? { tag: "absent" }
    : ask(findObject<ShownPair>(session, { kind: kinds.guestPair, namespace: session.systemNamespace, name }));
}
