/** The chart's admission policies on an API server that has never seen Twinrun's CRDs, as after their deletion and a restart. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { GUEST_LABEL } from "../../../src/api/vmi-contract.ts";
import { renderChart } from "../../chart/chart.ts";
import { kubevirtCrds } from "../../chart/kubevirt-kinds.ts";
import type { ApiResponse } from "../../lab/kubernetes/api-client.ts";
import { type ControlPlane, startControlPlane } from "../../lab/kubernetes/control-plane.ts";

const ADMISSION = "/apis/admissionregistration.k8s.io/v1";
const INSTANCE = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachineInstance", spec: { domain: {} } };

let plane: ControlPlane;

async function createAll(path: string, objects: readonly unknown[]): Promise<void> {
  for (const body of objects) {
    expect(await plane.admin.send("POST", path, { body })).toMatchObject({ status: 201 });
  }
}

function tryCreate(object: { readonly apiVersion: string; readonly kind: string }, labels = {}): Promise<ApiResponse> {
  const path = `/apis/${object.apiVersion}/namespaces/clinic/${object.kind.toLowerCase()}s?dryRun=All`;
  return plane.admin.send("POST", path, { body: { ...object, metadata: { name: "ordinary", labels } } });
}

beforeAll(async () => {
  plane = await startControlPlane();
  await createAll("/api/v1/namespaces", [{ metadata: { name: "clinic" } }]);
  await createAll("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", kubevirtCrds);
  // The policy on labels comes last, so that its first refusal shows that all policies are in force.
  const objects = renderChart().toSorted(
    (one, other) =>
      Number(one.metadata.name === "twinrun-guest-marks") - Number(other.metadata.name === "twinrun-guest-marks"),
  );
  const listKind = (expected: string): readonly unknown[] => objects.filter(({ kind }) => kind === expected);
  await createAll(`${ADMISSION}/validatingadmissionpolicies`, listKind("ValidatingAdmissionPolicy"));
  await createAll(`${ADMISSION}/validatingadmissionpolicybindings`, listKind("ValidatingAdmissionPolicyBinding"));
  while (!JSON.stringify(await tryCreate(INSTANCE, { [GUEST_LABEL]: "web" })).includes("twinrun-guest-marks")) {
    await sleep(200);
  }
}, 200_000);

afterAll(async () => {
  await (plane as ControlPlane | undefined)?.stop();
}, 60_000);

test.each([
  INSTANCE,
  { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", spec: { template: { spec: {} } } },
  { apiVersion: "kubevirt.io/v1", kind: "VirtualMachineInstanceMigration", spec: { vmiName: "db" } },
  {
    apiVersion: "snapshot.kubevirt.io/v1beta1",
    kind: "VirtualMachineSnapshot",
    spec: { source: { kind: "VirtualMachine", name: "db" } },
  },
])("an ordinary $kind is admitted", async (object) => {
  expect(await tryCreate(object)).toMatchObject({ status: 201 });
});
