/**
 * `make demo CHAPTER=monitoring`: a web shop and its database have probes. The disk below the database gets slow; Twinrun names the
 * volume, and offers a command that makes the shop fast again.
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
import { type Check } from "../checks.ts";
import { type ClusterDemo, tellChapter } from "../cluster-demo.ts";

const inNamespace = `--namespace ${tenantNamespace}`;

async function tell(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  const monitored = new MonitoredShop(demo.cluster, demo.client);
  const measure = async (): Promise<number> => {
    const ms = await monitored.measureOrders();
    narrator.say(`a customer outside waits ${ms} ms for an order`);
    return ms;
  };
  narrator.announce("A database is asked for, with a probe that writes. Its disks can be made slow");
  await shell.show("make lab-disk-faults");
  await demo.apply("database.yaml", buildDatabase());
  const place = await monitored.findDatabase();
  narrator.announce("A web shop is asked for, with a probe that orders. It depends on the database");
  await demo.apply("shop.yaml", buildShop(place.node));
  await monitored.waitUntilWell();
  const beforeMs = await measure();
  await shell.show(`kubectl twinrun slow ${inNamespace}`);

  narrator.announce(`Somebody else keeps the disk of ${place.node} busy, on which the database runs`);
  await shell.show(`make lab-fail-disk NODE=${place.node} FAULT=crowded`);
  await monitored.waitUntilSlow();
  const duringMs = await measure();
  const found = await monitored.waitUntilSlow();
  await shell.show(`kubectl twinrun slow ${inNamespace}`);
  await shell.show(`kubectl twinrun slow ${database} ${inNamespace}`);
  const command = found.shop.remedy?.command;
  if (command === undefined) {
    await shell.show(`make lab-repair-disk NODE=${place.node}`);
    return checkFindings(found, place);
  }

  narrator.announce("The command that the shop's status offers is applied. The disk stays slow");
  await shell.show(command);
  const afterMs = await measure();
  await monitored.waitUntilInTime();
  await shell.show(`kubectl twinrun slow ${inNamespace}`);
  await shell.show(`make lab-repair-disk NODE=${place.node}`);
  narrator.table("How long the customer waited for an order (median)", [
    ["before", `${beforeMs} ms`],
    ["with the slow disk", `${duringMs} ms`],
    ["after the remedy", `${afterMs} ms`],
  ]);
  return [...checkFindings(found, place), ...checkOrders({ beforeMs, duringMs, afterMs })];
}

await tellChapter(tell, `kubectl delete protectedvm ${shop} ${database} ${inNamespace} --ignore-not-found`);
