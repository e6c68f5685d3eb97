/**
 * `make demo CHAPTER=live-protection`: a database runs in an ordinary VirtualMachine. It is protected while its clients work, without
 * a restart, and then survives the loss of its node.
 */
import { present } from "../../../src/lib/assert.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { readText } from "../../../src/lib/json-merge.ts";
import { buildMachine } from "../../e2e/guest-manifests.ts";
import { tenantNamespace } from "../../e2e/platform.ts";
import type { Check } from "../checks.ts";
import { address, type ClusterDemo, deleteGuestCommand, guest, runChapter } from "../cluster-demo.ts";

const namespaceFlag = `--namespace ${tenantNamespace}`;
/** Long enough for pgbench to outlast the takeover. */
const pgbenchSeconds = 180;

/** Returns the VM's node once PostgreSQL responds. */
async function startMachine(demo: ClusterDemo): Promise<string> {
  demo.narrator.announce("Start an ordinary VirtualMachine with PostgreSQL, without Twinrun");
  await demo.apply("demo.yaml", buildMachine({ name: guest, kind: "debian", address }));
  await demo.waitForDatabase();
  await demo.shell.show(`kubectl get vmi ${namespaceFlag}`);
  const ref = { kind: kindOf("kubevirt.io/v1", "VirtualMachineInstance"), namespace: tenantNamespace, name: guest };
  return present(readText(await demo.cluster.cluster.read<KubeObject>(ref), "status", "nodeName"), "its node");
}

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell } = demo;
  const source = await startMachine(demo);
  const target = source === "node-a" ? "node-b" : "node-a";
  await demo.startClients(pgbenchSeconds);
  narrator.announce(`Protect the running VM: it migrates to ${target}, and ${source} gets the standby`);
  demo.recordIncident("live protection");
  const startedAtMs = Date.now();
  await shell.show(
    `kubectl twinrun protect ${guest} ${namespaceFlag} --nodes ${source},${target} --no-switch-back --wait --timeout 10m`,
  );
  const { status = {} } = await demo.readReady();
  const { phase, pauseMs } = status.liveProtection ?? {};
  demo.addRow("from the command to protected", `${((Date.now() - startedAtMs) / 1000).toFixed(1)} s`);
  demo.addRow("VM pause during migration", pauseMs === undefined ? "not measured" : `${pauseMs} ms`);
  await shell.show(`kubectl twinrun status ${namespaceFlag}`);
  narrator.announce(`Power off ${target}: the VM fails over to its original node`);
  demo.recordIncident("power off");
  await shell.show(`make lab-power-off NODE=${target}`);
  await demo.waitForMove(target);
  await shell.show(`kubectl twinrun status ${namespaceFlag}`);
  await shell.show(`make lab-power-on NODE=${target}`);
  await demo.readReady();
  await shell.show(`kubectl twinrun events ${namespaceFlag}`);
  const moved = {
    description: "live protection migrates the VM to the second node",
    isMet: phase === "Moved" && status.primary?.node === target,
    observed: JSON.stringify(status.liveProtection ?? null),
  };
  return [moved, ...(await demo.evaluate())];
}

await runChapter(run, `${deleteGuestCommand} && kubectl delete vm/${guest} ${namespaceFlag} --ignore-not-found`);
