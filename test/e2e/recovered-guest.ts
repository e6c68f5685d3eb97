/** The guest and helpers shared by the disaster recovery tests. */
import { expect } from "@jest/globals";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import type { KubeObject } from "../../src/platform/kube/kube-object.ts";
import { type Json, readObject } from "../../src/lib/json-merge.ts";
import { type ClientLab, startClient } from "../lab/clients/client-process.ts";
import { buildProtectedGuest } from "./guest-manifests.ts";
import { tenantNamespace, systemNamespace } from "./platform.ts";
import { diskOf } from "./side-files.ts";
import { faultMsMax } from "./witness.ts";
import { readFileSync } from "node:fs";
import type { TlsFiles } from "../../src/lib/endpoint.ts";

export const nodes = ["node-a", "node-b"];
/** Only injected faults may move the guest, however busy the host is. */
export const guestOptions = {
  name: "web",
  kind: "busybox",
  address: "10.77.0.80",
  placement: { nodes },
  detectionTimeoutMs: 5_000,
} as const;
export const guest = buildProtectedGuest(guestOptions) as KubeObject & Json;
const domain = readObject(guest, "spec", "virtualMachineTemplate", "spec", "template", "spec", "domain");
export const kernelBoot = readObject(domain, "firmware", "kernelBoot");
export const waitTimeoutMs = faultMsMax / 3;

export const findFreshness = ({ status }: ProtectedVm): { reason: string; message: string } | undefined =>
  status?.conditions?.find(({ type }) => type === "RecoveryPointFresh");

/** The lab's guests boot from a kernel in an image, which a recovery does not take over from another site. */
export function encodeRecovery(name: string, recoverFrom: Json): KubeObject {
  const template = { spec: { terminationGracePeriodSeconds: 0, domain: { firmware: { kernelBoot } } } };
  const spec = {
    ...readObject(guest, "spec"),
    virtualMachineTemplate: { spec: { template } },
    recoverFrom: { guest: "shop/web", ...recoverFrom },
  };
  return { ...guest, metadata: { name, namespace: tenantNamespace }, spec } as KubeObject;
}

/** The guest's disk at each side, the primary's first. */
export const listDisks = ({ status }: ProtectedVm): readonly string[] =>
  [status?.primary, status?.standby].map((side) => diskOf(status?.guest ?? "", side?.node ?? ""));

/** Writes to the guest's disk from a client at `site`. Resolves with the number of acknowledged writes. */
export async function writeFrom(site: ClientLab, connection: number): Promise<number> {
  const options = { host: guestOptions.address, connectionsCount: 1, firstConnection: connection, requestsMax: 30 };
  const timeouts = { connectTimeoutMs: waitTimeoutMs, stallMs: waitTimeoutMs };
  const { faults, acknowledged } = await startClient(site, "counted", { ...options, ...timeouts }).result;
  expect(faults).toEqual([]);
  expect(acknowledged[0]).toBeGreaterThan(0);
  return acknowledged[0] ?? 0;
}

export function encodeTlsSecret(name: string, { certPath, keyPath, caPath }: TlsFiles): KubeObject {
  const entries = Object.entries({ "tls.crt": certPath, "tls.key": keyPath, "ca.crt": caPath });
  const data = Object.fromEntries(entries.map(([entry, path]) => [entry, readFileSync(path, "base64")]));
  return { apiVersion: "v1", kind: "Secret", metadata: { namespace: systemNamespace, name }, data } as KubeObject;
}
