/** The certificates and kubeconfigs of a control plane for tests. */
import { writeFileSync } from "node:fs";
import { primaryPlan } from "./addresses.ts";
import { type Certificate, createTokenKey, LabCa, type TokenKey, tokenKeyIn } from "./certificates.ts";

export type ControlPlaneCertificates = Readonly<
  Record<"admin" | "controllerManager" | "scheduler" | "kubeletClient" | "frontClient", Certificate>
> & { readonly authority: LabCa; readonly tokenKey: TokenKey };

export async function createControlPlaneCertificates(directory: string): Promise<ControlPlaneCertificates> {
  await Promise.all([LabCa.create(directory, "ca"), LabCa.create(directory, "front-ca"), createTokenKey(directory)]);
  return openControlPlaneCertificates(directory, directory);
}

/** Issues new certificates with the CAs in `directory`. RBAC knows the users and groups in these subjects. */
export async function openControlPlaneCertificates(
  directory: string,
  issuedDirectory: string,
): Promise<ControlPlaneCertificates> {
  const ca = LabCa.open(directory, "ca", issuedDirectory);
  const frontCa = LabCa.open(directory, "front-ca", issuedDirectory);
  const tokenKey = tokenKeyIn(directory);
  const [admin, controllerManager, scheduler, kubeletClient, frontClient] = await Promise.all([
    ca.issue({ name: "admin", subject: "/O=system:masters/CN=admin" }),
    ca.issue({ name: "kube-controller-manager", subject: "/CN=system:kube-controller-manager" }),
    ca.issue({ name: "kube-scheduler", subject: "/CN=system:kube-scheduler" }),
    ca.issue({ name: "kubelet-client", subject: "/O=system:masters/CN=kube-apiserver-kubelet-client" }),
    frontCa.issue({ name: "front-client", subject: "/CN=front-proxy-client" }),
  ]);
  return { authority: ca, tokenKey, admin, controllerManager, scheduler, kubeletClient, frontClient };
}

/** Issues the certificate of a host's API server and etcd member. */
export function issueServerCertificate(ca: LabCa, host: string, addresses: readonly string[]): Promise<Certificate> {
  const names = ["kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"];
  const hosts = [...new Set(["localhost", "127.0.0.1", ...addresses, primaryPlan.apiServiceAddress, ...names])];
  return ca.issue({ name: `server-${host}`, subject: "/CN=kube-apiserver", hosts });
}

/** Writes a kubeconfig as JSON (which is valid YAML), and returns its path. */
export function writeKubeconfigFile(path: string, name: string, server: string, certificate: Certificate): string {
  const content = {
    apiVersion: "v1",
    kind: "Config",
    "current-context": name,
    clusters: [{ name: "lab", cluster: { server, "certificate-authority": certificate.authorityPath } }],
    users: [{ name, user: { "client-certificate": certificate.certPath, "client-key": certificate.keyPath } }],
    contexts: [{ name, context: { cluster: "lab", user: name } }],
  };
  writeFileSync(path, JSON.stringify(content, undefined, 2), { mode: 0o600 });
  return path;
}
