/** Creates the objects that a form describes. */
import { API_VERSION } from "../../api/custom-resource.ts";
import { RECOVERY_REQUESTER_ANNOTATION } from "../../api/recover-from.ts";
import type { NewProtectedVm } from "../core/new-protection.ts";
import { readText } from "../../lib/json-merge.ts";
import { fetchCurrentUser } from "./current-user.ts";
import { call } from "./api-client.ts";

export type NewObject = NewProtectedVm & {
  readonly apiVersion: string;
  readonly kind: "ProtectedVM" | "VirtualMachine";
};

export const asProtectedVm = (desired: NewProtectedVm): NewObject => ({
  apiVersion: API_VERSION,
  kind: "ProtectedVM",
  ...desired,
});

/** With `isDry` this is a server-side dry run. */
export async function createFormObject(
  cluster: string,
  { kind, metadata, spec }: NewObject,
  isDry: boolean,
): Promise<void> {
  const isTakeover = readText(spec, "recoverFrom", "use") === "Takeover";
  // The vault records who takes a guest over.
  const requester = isTakeover
    ? { annotations: { ...metadata.annotations, [RECOVERY_REQUESTER_ANNOTATION]: await fetchCurrentUser(cluster) } }
    : {};
  await call({ verb: "create", cluster, kind, ...metadata, ...requester, spec, isDry });
}
