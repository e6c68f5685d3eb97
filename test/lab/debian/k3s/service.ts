/**
 * Stand-in for `k3s server` and `k3s agent` on a Debian host: upstream Kubernetes with k3s's flags, paths and etcd timing.
 *
 * It has no Traefik or tunnel. CoreDNS and k3s's controllers for the whole cluster are in add-ons.ts.
 */
import { existsSync, mkdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { runCommand } from "../../hosts.ts";
import { ApiClient } from "../../kubernetes/api-client.ts";
import { LabCa } from "../../kubernetes/certificates.ts";
import { openControlPlaneCertificates } from "../../kubernetes/control-plane-certificates.ts";
import { labelNode, startAgent, startPolicyController } from "./agent.ts";
import { listBalancerArguments, retry, startComponent } from "./components.ts";
import { localUrl, startServer } from "./server.ts";
import { clusterToken, dataPath, readSettings, sharedNames } from "./settings.ts";

const settings = readSettings(process.argv.slice(2));
const { joinAddress, hasEtcd, hasApiServer, hasPods } = settings;
const [pkiPath, agentPath] = [`/opt/lab/${sharedNames.pki}`, `${dataPath}/agent`];
const tlsPath = hasEtcd ? `${dataPath}/server/tls` : "/run/k3s/tls";
[tlsPath, agentPath].forEach((path) => mkdirSync(path, { recursive: true }));
// Each start renews the certificates, and nothing else does.
const certificates = await openControlPlaneCertificates(pkiPath, tlsPath);

if (joinAddress !== undefined && !existsSync(`${agentPath}/client-kubelet.crt`)) {
  const server = new ApiClient(`https://${joinAddress}:6443`, certificates.admin);
  await retry(() => server.exists("/readyz"));
  if (process.env["K3S_TOKEN"] !== clusterToken) {
    // A server exits. An agent tries again forever, and never reports to systemd.
    do {
      process.stderr.write("not authorized: the token is not that of the cluster\n");
      await sleep(hasEtcd ? 0 : 5_000);
    } while (!hasEtcd);
    process.exit(1);
  }
}
if (hasEtcd) {
  await startServer(settings, certificates);
}
if (!hasApiServer) {
  startComponent("node", listBalancerArguments());
}
const admin = new ApiClient(localUrl, certificates.admin);
await retry(() => admin.exists("/readyz"));
const agentCa = LabCa.open(pkiPath, "ca", agentPath);
await startAgent(settings, agentCa);
runCommand(["systemd-notify", "--ready"]);
if (hasPods) {
  await labelNode(settings, admin);
  await startPolicyController(settings, agentCa);
}
