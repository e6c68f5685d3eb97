/**
 * `make demo CHAPTER=split-site`: two nodes represent two sites, and the third the witness site. First one site loses
 * power, then the links between the sites are cut while both are up.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { isReady, tenantNamespace } from "../../e2e/platform.ts";
import type { Check } from "../checks.ts";
import { type ClusterDemo, deleteGuestCommand, guest, runChapter } from "../cluster-demo.ts";

const zone = "topology.kubernetes.io/zone";
/** Replication can use either network. */
const networks = ["replication", "management"] as const;
const sites = { north: "node-a", south: "node-b" } as const;

const campus = {
  apiVersion: "twinrun.dev/v1alpha1",
  kind: "SplitSitePair",
  metadata: { name: "campus" },
  spec: { sites: Object.keys(sites).map((name) => ({ name, nodeSelector: { [zone]: name } })), maxRoundTripMs: 10 },
} as KubeObject;

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  narrator.announce("Define two sites, north and south, with one node each");
  for (const [site, node] of Object.entries(sites)) {
    await shell.show(`kubectl label node ${node} ${zone}=${site} --overwrite`);
  }
  await demo.apply("campus.yaml", campus);
  await demo.protect({ splitSitePairRef: { name: campus.metadata.name } });
  await shell.show("kubectl get splitsitepairs");
  await demo.startClients(90);
  await loseSite(demo);
  await partitionSites(demo);
  await shell.show(`kubectl twinrun events ${guest} --namespace ${tenantNamespace}`);
  const checks = await demo.evaluate();
  await shell.show(deleteGuestCommand);
  await shell.show("kubectl delete splitsitepair/campus");
  return checks;
}

async function loseSite(demo: ClusterDemo): Promise<void> {
  const { narrator, shell } = demo;
  const lost = await demo.findPrimary();
  narrator.announce(`Power off the primary's site (${lost})`);
  demo.recordIncident("site failure");
  await shell.show(`make lab-power-off NODE=${lost}`);
  const { status } = await demo.waitForMove(lost);
  narrator.log(`${status?.primary?.node ?? ""} took over: ${status?.lastFailover?.cause ?? ""}`);
  await sleep(3_000);
  narrator.announce(`Power on ${lost} to restore the standby at its site`);
  demo.recordIncident("site rejoins");
  await shell.show(`make lab-power-on NODE=${lost}`);
  await sleep(2_000);
  await demo.findPrimary();
  await shell.show(`kubectl twinrun status --namespace ${tenantNamespace}`);
}

/** Both sites are up and reach the quorum, which lets exactly one continue. */
async function partitionSites(demo: ClusterDemo): Promise<void> {
  const { narrator, shell } = demo;
  const linkArgs = (network: string): string => `NODE=${sites.north} NETWORK=${network} PEER=${sites.south}`;
  narrator.announce("Cut both links between the sites while both sites are up");
  demo.recordIncident("site links cut");
  for (const network of networks) {
    await shell.show(`make lab-cut-link ${linkArgs(network)}`);
  }
  const { status } = await demo.cluster.waitForProtectedVm(guest, (vm) => !isReady(vm));
  narrator.log(`${status?.primary?.node ?? ""} runs the VM, and the other node does not`);
  await sleep(5_000);
  narrator.announce("Restore the links");
  demo.recordIncident("site links restored");
  for (const network of networks) {
    await shell.show(`make lab-restore-link ${linkArgs(network)}`);
  }
  await demo.findPrimary();
  await shell.show(`kubectl twinrun status --namespace ${tenantNamespace}`);
}

await runChapter(run);
