/** Reads a ProtectedVM and its GuestPair. */
import type { GuestPairView, ProtectedVmView } from "../core/objects/vm-views.ts";
import { tryLookup, type ClusterReader, findObject, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import type { Known } from "../../lib/known.ts";

/** Reads a ProtectedVM that must exist. */
export async function readVm(session: ClusterReader, namespace: string, name: string): Promise<ProtectedVmView> {
  const vm = await findObject<ProtectedVmView>(session, { kind: kinds.protectedVm, namespace, name });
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
export async function tryReadPair(
  session: ClusterReader & { readonly systemNamespace: string },
  { status }: ProtectedVmView,
): Promise<Known<GuestPairView>> {
  const name = status?.guest;
  return name === undefined
    ? { tag: "absent" }
    : tryLookup(
        findObject<GuestPairView>(session, { kind: kinds.guestPair, namespace: session.systemNamespace, name }),
      );
}
