/** The server's half of the stand-in for k3s: an etcd member, and the control plane unless the host has only etcd. */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { ApiClient } from "../../kubernetes/api-client.ts";
import type { Certificate } from "../../kubernetes/certificates.ts";
import {
  type ControlPlaneCertificates,
  issueServerCertificate,
  writeKubeconfigFile,
} from "../../kubernetes/control-plane-certificates.ts";
import { listAccessArguments, listPeerArguments, listSigningArguments } from "../../kubernetes/control-plane-host.ts";
import { retry, startComponent } from "./components.ts";
import { clusterToken, dataPath, type K3sSettings } from "./settings.ts";

/** On a host without an API server, a load balancer listens there. */
export const localUrl = "https://127.0.0.1:6443";
const etcdPath = `${dataPath}/server/db/etcd`;

type Members = { readonly members?: readonly { readonly name?: string; readonly peerURLs: readonly string[] }[] };

export async function startServer(settings: K3sSettings, certificates: ControlPlaneCertificates): Promise<void> {
  const { node, address, hasApiServer, hasPods } = settings;
  const server = await issueServerCertificate(certificates.authority, node, [address]);
  await startEtcd(settings, server);
  writeFileSync(`${dataPath}/server/token`, `${clusterToken}\n`);
  if (!hasApiServer) {
    return;
  }
  mkdirSync("/etc/rancher/k3s", { recursive: true });
  writeKubeconfigFile("/etc/rancher/k3s/k3s.yaml", "admin", localUrl, certificates.admin);
  // The API server gives up after 20 s without etcd's majority.
  const etcd = new ApiClient("https://127.0.0.1:2379", server);
  await retry(() => etcd.exists("/health"));
  startComponent("kube-apiserver", [
    ...["--etcd-servers=https://127.0.0.1:2379", `--etcd-cafile=${server.authorityPath}`],
    ...[`--etcd-certfile=${server.certPath}`, `--etcd-keyfile=${server.keyPath}`],
    // k3s listens on every address.
    ...["--bind-address=::", `--advertise-address=${address}`, "--enable-aggregator-routing"],
    ...listAccessArguments(server, certificates),
  ]);
  const admin = new ApiClient(localUrl, certificates.admin);
  await retry(() => admin.exists("/api/v1/namespaces/kube-system"));
  if (hasPods) {
    startControllers(certificates);
  }
}

function startControllers(certificates: ControlPlaneCertificates): void {
  const listArguments = (name: "controllerManager" | "scheduler"): string[] => [
    `--kubeconfig=${writeKubeconfigFile(`${dataPath}/server/${name}.kubeconfig`, name, localUrl, certificates[name])}`,
    "--secure-port=0",
  ];
  startComponent("kube-controller-manager", [
    ...listArguments("controllerManager"),
    ...listSigningArguments(certificates),
  ]);
  startComponent("kube-scheduler", listArguments("scheduler"));
}

async function startEtcd({ node, address, joinAddress }: K3sSettings, server: Certificate): Promise<void> {
  const peerUrl = `https://${address}:2380`;
  const isJoining = joinAddress !== undefined && !existsSync(etcdPath);
  const { members = [{ peerURLs: [peerUrl] }] }: Members = isJoining
    ? await addMember(joinAddress, peerUrl, server)
    : {};
  startComponent("etcd", [
    ...[`--data-dir=${etcdPath}`, `--name=${node}`, "--logger=zap", "--log-level=warn"],
    ...[
      `--listen-client-urls=https://127.0.0.1:2379,https://${address}:2379`,
      `--advertise-client-urls=https://${address}:2379`,
    ],
    ...[`--cert-file=${server.certPath}`, `--key-file=${server.keyPath}`, `--trusted-ca-file=${server.authorityPath}`],
    ...[`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
    `--initial-cluster=${members.map(({ name = node, peerURLs }) => `${name}=${peerURLs.join()}`).join()}`,
    `--initial-cluster-state=${isJoining ? "existing" : "new"}`,
    ...listPeerArguments(server),
  ]);
}

/** etcd refuses a new member until the present ones have been connected for some seconds. */
function addMember(joinAddress: string, peerUrl: string, server: Certificate): Promise<Members> {
  const etcd = new ApiClient(`https://${joinAddress}:2379`, server);
  return retry(async () => {
    const { status, body } = await etcd.send("POST", "/v3/cluster/member/add", { body: { peerURLs: [peerUrl] } });
    return status === 200 && (body as Members);
  });
}
