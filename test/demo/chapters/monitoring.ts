/**
 * `make demo CHAPTER=monitoring`: probes monitor a web shop and its database. When the database's disk slows down,
 * Twinrun identifies the volume and suggests a move of its replica, which ends the slowdown.
 */
import {
  buildDatabase,
  buildShop,
  checkFindings,
  checkOrders,
  database,
  MonitoredShop,
  shop,
} from "../../e2e/monitored-shop.ts";
import { tenantNamespace } from "../../e2e/platform.ts";
import type { Check } from "../checks.ts";
import { type ClusterDemo, runChapter } from "../cluster-demo.ts";
import { formatProtectedVmDeletion } from "../deletion-command.ts";

const namespaceFlag = `--namespace ${tenantNamespace}`;

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  const monitored = new MonitoredShop(demo.cluster, demo.client);
  const measure = async (): Promise<number> => {
    const ms = await monitored.measureOrders();
    narrator.log(`an external client waits ${ms} ms for an order`);
    return ms;
  };
  narrator.announce("Create a database VM with a write probe and disk fault injection");
  await shell.show("make lab-disk-faults");
  await demo.apply("database.yaml", buildDatabase());
  const location = await monitored.findDatabase();
  narrator.announce("Create a web shop that depends on the database, with a probe that places orders");
  await demo.apply("shop.yaml", buildShop(location.node));
  await monitored.waitUntilHealthy();
  const beforeMs = await measure();
  await shell.show(`kubectl twinrun slow ${namespaceFlag}`);

  narrator.announce(`Saturate the disk of the database's node, ${location.node}, with another workload`);
  await shell.show(`make lab-fail-disk NODE=${location.node} FAULT=crowded`);
  await monitored.waitUntilSlow();
  const duringMs = await measure();
  const found = await monitored.waitUntilSlow();
  await shell.show(`kubectl twinrun slow ${namespaceFlag}`);
  await shell.show(`kubectl twinrun slow ${database} ${namespaceFlag}`);
  const command = found.shop.remedy?.command;
  if (command === undefined) {
    await shell.show(`make lab-repair-disk NODE=${location.node}`);
    return checkFindings(found, location);
  }

  narrator.announce("Run the command suggested in the shop's status. The disk stays slow");
  await shell.show(command);
  await monitored.waitUntilMovedFrom(location.node);
  await shell.show(`kubectl twinrun status ${namespaceFlag}`);
  const afterMs = await measure();
  await monitored.waitUntilSloMet();
  await shell.show(`kubectl twinrun slow ${namespaceFlag}`);
  await shell.show(`make lab-repair-disk NODE=${location.node}`);
  narrator.table("Order latency (median)", [
    ["before", `${beforeMs} ms`],
    ["with the slow disk", `${duringMs} ms`],
    ["after the move", `${afterMs} ms`],
  ]);
  return [...checkFindings(found, location), ...checkOrders({ beforeMs, duringMs, afterMs })];
}

await runChapter(run, formatProtectedVmDeletion(tenantNamespace, shop, database));
