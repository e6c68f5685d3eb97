/** The agent's half of the stand-in for k3s: containerd, and the kubelet's credentials. It runs no pods. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { promisify } from "node:util";
import type { LabCa } from "../../kubernetes/certificates.ts";
import { writeKubeconfigFile } from "../../kubernetes/control-plane-certificates.ts";
import { retry, startComponent } from "./components.ts";
import { localUrl } from "./server.ts";
import { dataPath, type K3sSettings } from "./settings.ts";

const run = promisify(execFile);
const agentPath = `${dataPath}/agent`;
const socketPath = "/run/k3s/containerd/containerd.sock";

const containerdConfig = `version = 2
root = "${agentPath}/containerd"
state = "${dirname(socketPath)}"
[grpc]
  address = "${socketPath}"
`;

export async function startAgent({ node }: K3sSettings, ca: LabCa): Promise<void> {
  const kubelet = await ca.issue({ name: "client-kubelet", subject: `/O=system:nodes/CN=system:node:${node}` });
  writeKubeconfigFile(`${agentPath}/kubelet.kubeconfig`, node, localUrl, kubelet);
  writeFileSync(`${agentPath}/containerd.toml`, containerdConfig);
  startComponent("containerd", ["--config", `${agentPath}/containerd.toml`]);
  await retry(() => run("ctr", ["version"]));
}
