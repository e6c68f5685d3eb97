import { expect } from "@jest/globals";
import { kindOf } from "../../src/platform/kube/kube-object.ts";
import { type Platform, tenantNamespace } from "./platform.ts";
import { vmis } from "./cluster-faults.ts";
import { waitUntil } from "./wait-until.ts";
import { removeConfirmed } from "../../src/ui/console/confirmed-deletion.ts";

/** Deletes the cluster's only ProtectedVM. When it is gone, everything that was created for it must be deleted too. */
export async function expectCleanDeletion(platform: Platform, name: string): Promise<void> {
  const ref = { kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"), namespace: tenantNamespace, name };
  await removeConfirmed(platform.cluster, ref);
  await waitUntil(`ProtectedVM ${name} is gone`, async () => (await platform.readProtectedVm(name)) === undefined);
  for (const kind of [vmis, kindOf("twinrun.dev/v1alpha1", "GuestPair"), kindOf("v1", "PersistentVolumeClaim")]) {
    const { items } = await platform.cluster.list(kind, { labelSelector: "twinrun.dev/guest" });
    expect(items.filter(({ metadata }) => metadata.deletionTimestamp === undefined)).toEqual([]);
  }
}
