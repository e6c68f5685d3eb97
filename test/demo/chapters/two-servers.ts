/**
 * `make demo CHAPTER=two-servers`: a cluster of exactly two servers, one of which is the control plane, and a witness outside
 * it. Clients stay connected while each server loses power, the client cable is pulled and the servers are partitioned. Then
 * both servers lose power while the witness is down.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { ProtectedVm } from "../../../src/api/protected-vm.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { isReady, tenantNamespace } from "../../e2e/platform.ts";
import { twoServers } from "../../e2e/two-servers.ts";
import { witnessHostName } from "../../lab/kubernetes/witness-host.ts";
import { type Check, checkLedgerAfterReboot } from "../checks.ts";
import { type ClusterDemo, deleteGuestCommand, guest, runChapter } from "../cluster-demo.ts";

const { nodes, controlPlaneNode } = twoServers;
const [, workerNode] = nodes;
const links = ["replication", "management"].map(
  (network) => `NODE=${controlPlaneNode} NETWORK=${network} PEER=${workerNode}`,
);
const statusCommand = `kubectl twinrun status --namespace ${tenantNamespace}`;
const RECOVERY_MS_MAX = 420_000;
/** Reply timeout of the client whose VM loses both servers. */
const STALL_MS = 20_000;

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  await demo.shell.show("kubectl get nodes");
  await demo.protect({ nodes }, { hasDefaultIsolation: true });
  await demo.startClients(240);
  const checks = [
    await loseServer(demo, controlPlaneNode),
    await loseServer(demo, workerNode),
    await pullClientCable(demo),
    await loseServer(demo, controlPlaneNode),
  ];
  await partitionServers(demo);
  checks.push(...(await demo.evaluate()), await loseAllPower(demo));
  await demo.shell.show(`kubectl twinrun events ${guest} --namespace ${tenantNamespace}`);
  return checks;
}

async function loseServer(demo: ClusterDemo, node: string): Promise<Check> {
  const { narrator, shell } = demo;
  const role = (await demo.findPrimary()) === node ? "primary" : "standby";
  const isControlPlane = node === controlPlaneNode;
  narrator.announce(`Power off ${node}, which has the ${role}${isControlPlane ? " and the control plane" : ""}`);
  demo.recordIncident(`${node} (${role}) loses power`);
  const faultAtMs = Date.now();
  await shell.show(`make lab-power-off NODE=${node}`);
  await demo.waitForReplies();
  const hasApiServer = await demo.cluster.cluster.list(kindOf("v1", "Node"), {}, { timeoutMs: 10_000 }).then(
    () => true,
    () => false,
  );
  const observed = `the clients get replies, and the API server is ${hasApiServer ? "up" : "down"}`;
  narrator.log(observed);
  narrator.announce(`Power on ${node} to restore the standby`);
  demo.recordIncident(`${node} rejoins`);
  await shell.show(`make lab-power-on NODE=${node}`);
  await waitForProtection(demo, faultAtMs);
  narrator.log("the fault was deliberate, so clear it");
  await shell.show(`kubectl twinrun faults clear ${guest} --namespace ${tenantNamespace} --yes`);
  return {
    description: `the VM runs without ${node}, and the API server ${isControlPlane ? "does not" : "does too"}`,
    isMet: hasApiServer !== isControlPlane,
    observed,
  };
}

async function pullClientCable(demo: ClusterDemo): Promise<Check> {
  const { narrator, shell } = demo;
  const unplugged = await demo.findPrimary();
  narrator.announce(`Pull the client cable of the primary's server, ${unplugged}`);
  demo.recordIncident("client cable pulled");
  await shell.show(`make lab-pull-cable NODE=${unplugged} NETWORK=lan`);
  await demo.waitForReplies();
  narrator.log("the clients get replies");
  await shell.show(statusCommand);
  await shell.show(`make lab-plug-cable NODE=${unplugged} NETWORK=lan`);
  const { status } = await demo.waitForMove(unplugged);
  await demo.readReady();
  return {
    description: "the VM moves to the server that reaches the clients",
    isMet: status?.primary?.node === nodes.find((node) => node !== unplugged),
    observed: `it runs on ${status?.primary?.node ?? "no node"}`,
  };
}

async function partitionServers(demo: ClusterDemo): Promise<void> {
  const { narrator, shell } = demo;
  narrator.announce("Cut both links between the servers; the witness lets exactly one continue");
  demo.recordIncident("links cut");
  const faultAtMs = Date.now();
  for (const link of links) {
    await shell.show(`make lab-cut-link ${link}`);
  }
  await demo.waitForReplies();
  narrator.log("the clients get replies");
  await demo.cluster.waitForProtectedVm(guest, (vm) => !isReady(vm));
  await shell.show(statusCommand);
  narrator.announce("Restore the links");
  demo.recordIncident("links restored");
  for (const link of links) {
    await shell.show(`make lab-restore-link ${link}`);
  }
  await waitForProtection(demo, faultAtMs);
}

async function loseAllPower(demo: ClusterDemo): Promise<Check> {
  const { narrator, shell } = demo;
  narrator.announce("Start a client that commits continuously; power off the witness, then both servers");
  const ledger = demo.startLedger(STALL_MS);
  while (ledger.progress.repliesCount < 100) {
    await Promise.race([sleep(250), ledger.result]);
  }
  await shell.show(`make lab-power-off NODE=${witnessHostName}`);
  const faultAtMs = Date.now();
  await shell.show(`make lab-power-off NODE="${nodes.join(" ")}"`);
  narrator.announce("Power on both servers, but not the witness: the VM boots by itself");
  await shell.show(`make lab-power-on NODE="${nodes.join(" ")}"`);
  await demo.waitForDatabase();
  narrator.log(`PostgreSQL responds ${Math.round((Date.now() - faultAtMs) / 1000)} s after the power loss`);
  const check = checkLedgerAfterReboot(await ledger.stop());
  narrator.log(`acknowledged transactions: ${check.observed}`);
  await shell.show(statusCommand);
  narrator.announce("Power on the witness to restore the protection");
  await shell.show(`make lab-power-on NODE=${witnessHostName}`);
  await waitForProtection(demo, faultAtMs);
  return check;
}

/** An API server that has lost power first serves the status from before the fault. */
async function waitForProtection(demo: ClusterDemo, faultAtMs: number): Promise<void> {
  const findReadySinceMs = ({ status }: ProtectedVm): number =>
    Date.parse(status?.conditions?.find(({ type }) => type === "Ready")?.lastTransitionTime ?? "");
  await demo.cluster.waitForProtectedVm(
    guest,
    (vm) => isReady(vm) && findReadySinceMs(vm) > faultAtMs,
    RECOVERY_MS_MAX,
  );
  await demo.shell.show(statusCommand);
}

await runChapter(run, deleteGuestCommand, "two-servers");
