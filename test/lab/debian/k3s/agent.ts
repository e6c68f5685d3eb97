/** The agent's half of the stand-in for k3s: containerd, the pod network, the kubelet, kube-proxy and kube-router. */
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { runCommand } from "../../hosts.ts";
import { primaryPlan } from "../../kubernetes/addresses.ts";
import type { ApiClient } from "../../kubernetes/api-client.ts";
import type { LabCa } from "../../kubernetes/certificates.ts";
import { writeKubeconfigFile } from "../../kubernetes/control-plane-certificates.ts";
import {
  encodeContainerdConfig,
  kubeletConfig,
  listRouterArguments,
  networkConfig,
  proxyConfig,
} from "../../kubernetes/node.ts";
import { debianHostNames, managementAddressOf } from "../network.ts";
import { retry, startComponent } from "./components.ts";
import { localUrl } from "./server.ts";
import { dataPath, type K3sSettings } from "./settings.ts";

const run = promisify(execFile);
const agentPath = `${dataPath}/agent`;
/** The lab's configurations of Multus, the kubelet and kube-proxy name this directory. */
const labPath = "/var/lib/lab";
const specPath = `${agentPath}/etc/runtime-spec.json`;
const socketPath = "/run/k3s/containerd/containerd.sock";

const containerdConfig = `${encodeContainerdConfig({
  root: `${agentPath}/containerd`,
  socket: socketPath,
  cniPrograms: `${dataPath}/data/cni`,
  cniConfigs: `${agentPath}/etc/cni/net.d`,
})}
  base_runtime_spec = "${specPath}"
  options = { SystemdCgroup = true }
`;

/** A container's own /proc has the machine's boot ID, so a hook mounts the host's over it. */
function writeRuntimeSpec(): void {
  const spec = JSON.parse(runCommand(["ctr", "oci", "spec"])) as { readonly process: object };
  const script = "exec mount --no-mtab --bind /proc/sys/kernel/random/boot_id proc/sys/kernel/random/boot_id";
  const hooks = { createContainer: [{ path: "/bin/sh", args: ["sh", "-c", script], env: ["PATH=/usr/bin"] }] };
  writeFile(specPath, { ...spec, hooks, process: { ...spec.process, rlimits: [] } });
}

function writeFile(path: string, content: string | object, mode = 0o600): string {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content), { mode });
  return path;
}

export async function startAgent(settings: K3sSettings, ca: LabCa): Promise<void> {
  const { node, address, taints, hasPods } = settings;
  const kubelet = await ca.issue({ name: "client-kubelet", subject: `/O=system:nodes/CN=system:node:${node}` });
  const kubeconfigPath = writeKubeconfigFile(`${agentPath}/kubelet.kubeconfig`, node, localUrl, kubelet);
  writeRuntimeSpec();
  startComponent("containerd", ["--config", writeFile(`${agentPath}/etc/containerd.toml`, containerdConfig)]);
  await retry(() => run("ctr", ["version"]));
  if (!hasPods) {
    return;
  }
  await startPodNetwork(settings, ca);
  const defaults = {
    ...kubeletConfig(""),
    cgroupDriver: "systemd",
    containerRuntimeEndpoint: `unix://${socketPath}`,
    registerWithTaints: taints,
  };
  const configDirectory = dirname(writeFile(`${agentPath}/etc/kubelet.conf.d/00-k3s-defaults.conf`, defaults));
  writeFile(`${labPath}/resolv.conf`, "nameserver 127.0.0.1\n", 0o644);
  startComponent("kubelet", [
    `--config-dir=${configDirectory}`,
    `--kubeconfig=${kubeconfigPath}`,
    `--node-ip=${address}`,
  ]);
  const proxy = await ca.issue({ name: "client-kube-proxy", subject: "/CN=system:kube-proxy" });
  writeKubeconfigFile(`${labPath}/proxy-kubeconfig`, "kube-proxy", localUrl, proxy);
  startComponent("kube-proxy", [`--config=${writeFile(`${labPath}/kube-proxy.yaml`, proxyConfig(node))}`]);
}

const numberOf = (address: string): number => Number(address.split(".")[3]);

/** In flannel's place: VXLAN to every host of the site. The configuration with Multus waits in `labPath` for Multus's pod. */
async function startPodNetwork({ address, port }: K3sSettings, ca: LabCa): Promise<void> {
  const { podRange, podRangeOf } = primaryPlan;
  const others = debianHostNames.map(managementAddressOf).filter((other) => other !== address);
  const endpointOf = (host: string): string => `10.79.${numberOf(host)}.0`;
  if (!existsSync("/sys/class/net/flannel.1")) {
    const mac = `02:79:00:00:00:${String(numberOf(address)).padStart(2, "0")}`;
    const commands = [
      `ip link add flannel.1 up address ${mac} type vxlan id 1 dev ${port} local ${address} dstport 8472`,
      `ip address add ${endpointOf(address)}/32 dev flannel.1`,
      ...others.map((other) => `bridge fdb append 00:00:00:00:00:00 dev flannel.1 dst ${other}`),
      ...others.map(
        (other) => `ip route add ${podRangeOf(numberOf(other))} via ${endpointOf(other)} dev flannel.1 onlink`,
      ),
      `iptables --table nat --append POSTROUTING --source ${podRange} ! --destination ${podRange} --jump MASQUERADE`,
      "sysctl --write net.ipv4.ip_forward=1",
    ];
    commands.forEach((command) => runCommand(command.split(" ")));
  }

  const multus = await ca.issue({ name: "multus", subject: "/O=system:masters/CN=multus" });
  const copies = {
    [`${labPath}/ca.crt`]: ca.certPath,
    [`${labPath}/multus.crt`]: multus.certPath,
    [`${labPath}/multus.key`]: multus.keyPath,
    [`${labPath}/multus.mts`]: join(import.meta.dirname, "../../kubernetes/multus.ts"),
  };
  Object.entries(copies).forEach(([path, source]) => cpSync(source, path));
  const starter = `#!/bin/sh\nNODE_COMPILE_CACHE=/run/multus exec /opt/k3s/bin/node --no-warnings ${labPath}/multus.mts\n`;
  writeFile(`${dataPath}/data/cni/multus`, starter, 0o755);
  runCommand(["sh", "-c", `ln -sf /opt/k3s/cni/* ${dataPath}/data/cni`]);

  const { plugins, ...config } = networkConfig({ podRanges: [podRangeOf(numberOf(address))] }, localUrl);
  const own = { ...plugins[0], mtu: 1450 };
  writeFile(`${agentPath}/etc/cni/net.d/10-flannel.conflist`, { ...config, plugins: [own] });
  writeFile(`${labPath}/00-multus.conflist`, { ...config, plugins: [own, plugins[1]] });
}

/** It needs its Node. */
export async function startPolicyController({ node }: K3sSettings, ca: LabCa): Promise<void> {
  const certificate = await ca.issue({ name: "client-k3s-controller", subject: "/O=system:masters/CN=kube-router" });
  const kubeconfigPath = writeKubeconfigFile(`${agentPath}/k3scontroller.kubeconfig`, node, localUrl, certificate);
  startComponent("kube-router", listRouterArguments(node, kubeconfigPath));
}

/** Sets k3s's role labels, and the storage capacity that the kubelet cannot detect in the lab. */
export async function labelNode({ node, hasEtcd, hasApiServer }: K3sSettings, admin: ApiClient): Promise<void> {
  const path = `/api/v1/nodes/${node}`;
  const bootId = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  await retry(async () => JSON.stringify((await admin.send("GET", path)).body).includes(bootId));
  const labels = {
    ...(hasEtcd && { "node-role.kubernetes.io/etcd": "true" }),
    ...(hasApiServer && { "node-role.kubernetes.io/control-plane": "true" }),
  };
  const storage = { "ephemeral-storage": "50Gi" };
  const body = { metadata: { labels }, status: { capacity: storage, allocatable: storage } };
  const request = { body, type: "application/merge-patch+json" };
  await retry(async () => (await admin.send("PATCH", `${path}/status`, request)).status === 200);
}
