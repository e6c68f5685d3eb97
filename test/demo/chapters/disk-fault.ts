/**
 * `make demo CHAPTER=disk-fault`: the disks behind the primary's and the standby's volumes fail or hang in turn, and
 * are repaired.
 */
import { tenantNamespace } from "../../e2e/platform.ts";
import type { Check } from "../checks.ts";
import { type ClusterDemo, guest, runChapter } from "../cluster-demo.ts";

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  narrator.announce("Enable disk fault injection: each volume is a file system on a device that fails on demand");
  await shell.show("make lab-disk-faults");
  await demo.protect();
  await demo.startClients(90);
  const first = await demo.findPrimary();
  narrator.announce(`Fail every write to the primary's disk on ${first}`);
  demo.recordIncident(`write errors on ${first} (primary)`);
  await shell.show(`make lab-fail-disk NODE=${first} FAULT=write`);
  await demo.waitForMove(first);
  await showFaults(demo, first, "DiskFailed");
  await repairDisk(demo, first);
  const second = await demo.findPrimary();
  narrator.announce(`Hang the new primary's disk on ${second}`);
  demo.recordIncident(`hung disk on ${second} (primary)`);
  await shell.show(`make lab-fail-disk NODE=${second} FAULT=hang`);
  await demo.waitForMove(second);
  await repairDisk(demo, second);
  const standby = (await demo.readReady()).status?.standby?.node ?? "";
  narrator.announce(`Fail every write to the standby's disk on ${standby}`);
  demo.recordIncident(`write errors on ${standby} (standby)`);
  await shell.show(`make lab-fail-disk NODE=${standby} FAULT=write`);
  await showFaults(demo, standby, "DiskFailed");
  await shell.show(`kubectl get protectedvms --namespace ${tenantNamespace}`);
  await repairDisk(demo, standby);
  await shell.show(`kubectl twinrun events ${guest} --namespace ${tenantNamespace}`);
  return demo.evaluate();
}

async function showFaults({ cluster, shell }: ClusterDemo, node: string, code: string): Promise<void> {
  await cluster.waitForProtectedVm(
    guest,
    ({ status }) =>
      status?.faults?.some((fault) => fault.node === node && fault.code === code && fault.state !== "InService") ===
      true,
  );
  await shell.show(`kubectl twinrun faults ${guest} --namespace ${tenantNamespace}`);
}

/** Resolves when the guest is protected again. */
async function repairDisk(demo: ClusterDemo, node: string): Promise<void> {
  await demo.shell.show(`make lab-repair-disk NODE=${node}`);
  await demo.readReady();
  demo.narrator.log("protected again");
}

await runChapter(run);
