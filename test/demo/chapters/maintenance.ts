/**
 * `make demo CHAPTER=maintenance`: drains the primary node, reboots it and returns it to service. The guest is
 * only briefly without a standby.
 */
import { tenantNamespace } from "../../e2e/platform.ts";
import type { Check } from "../checks.ts";
import { type ClusterDemo, runChapter } from "../cluster-demo.ts";

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  // Allow any two of the three nodes, so that one can be drained.
  await demo.protect({ nodeSelector: { "kubernetes.io/os": "linux" } });
  await demo.startClients(90);
  const node = await demo.findPrimary();
  narrator.announce(`Begin maintenance on the primary node, ${node}: all replicas move off it`);
  demo.recordIncident("node drain");
  await shell.show(`kubectl twinrun maintenance ${node} begin --reason "new memory" --yes`);
  await shell.show(`kubectl twinrun maintenance ${node} status`);
  await shell.show(`kubectl twinrun status --namespace ${tenantNamespace}`);
  narrator.announce("Reboot the node");
  demo.recordIncident("node off");
  await shell.show(`make lab-shut-down NODE=${node}`);
  await shell.show(`kubectl get protectedvms --namespace ${tenantNamespace}`);
  await shell.show(`make lab-power-on NODE=${node}`);
  narrator.announce(`Return ${node} to service`);
  demo.recordIncident("node back in service");
  await shell.show(`kubectl twinrun maintenance ${node} end`);
  await demo.findPrimary();
  await shell.show(`kubectl twinrun events --namespace ${tenantNamespace}`);
  return demo.evaluate();
}

await runChapter(run);
