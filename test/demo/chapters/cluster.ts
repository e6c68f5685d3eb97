/**
 * `make demo`: starts a local three-node cluster, installs the Twinrun chart, protects a Debian VM with PostgreSQL and
 * Redis, and powers off its primary node.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { tenantNamespace } from "../../e2e/platform.ts";
import type { Check } from "../checks.ts";
import { type ClusterDemo, runChapter } from "../cluster-demo.ts";

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  await demo.protect();
  await demo.startClients(30);
  const lost = await demo.findPrimary();
  narrator.announce(`Power off the primary node, ${lost}`);
  demo.recordIncident("power off");
  await shell.show(`make lab-power-off NODE=${lost}`);
  const { status } = await demo.waitForMove(lost);
  const { durationMs, cause } = present(status?.lastFailover, "a failover");
  demo.addRow("failover duration after detection", `${durationMs ?? "?"} ms`);
  narrator.log(`${status?.primary?.node ?? ""} took over: ${cause}`);
  await shell.show(`kubectl get protectedvms --namespace ${tenantNamespace}`);
  await sleep(5_000);
  narrator.announce(`Power on ${lost} to restore the standby`);
  demo.recordIncident("node rejoins");
  await shell.show(`make lab-power-on NODE=${lost}`);
  await sleep(2_000);
  await demo.findPrimary();
  await shell.show(`kubectl twinrun status --namespace ${tenantNamespace}`);
  return demo.evaluate();
}

await runChapter(run);
