/** The identity from which the names of a VM's objects are derived. */
import { findRestoredSeries, findVmId } from "../objects/vm-identity.ts";
import type { Observed } from "./plan-types.ts";
import type { GuestIdentity } from "./replica-template.ts";

/** A stored ProtectedVM always has a name, a namespace and a uid. */
export function identifyGuest({ protectedVm: { metadata }, pair, guest }: Observed): GuestIdentity {
  const { name, namespace = "", uid: objectUid = "" } = metadata;
  const uid = findVmId(pair, metadata) ?? objectUid;
  return { name, namespace, uid, objectUid, guest, series: findRestoredSeries(pair, metadata) };
}
