/**
 * `make demo CHAPTER=operations`: a disk grows under a counting client, a hung VM is reset, a stopped VM stays off when its
 * nodes reboot, and a snapshot brings a dropped table back.
 */
import { HOST_VAULT_POLICY, withHostVault } from "../../e2e/host-vault.ts";
import { LifecycleSteps } from "../../e2e/lifecycle-steps.ts";
import { systemNamespace, tenantNamespace } from "../../e2e/platform.ts";
import { type LabFacts, sendLabCommand } from "../../lab/kubernetes/lab-socket.ts";
import type { Check } from "../checks.ts";
import { type ClusterDemo, runChapter } from "../cluster-demo.ts";
import { formatProtectedVmDeletion } from "../deletion-command.ts";

async function run(demo: ClusterDemo): Promise<readonly Check[]> {
  const { narrator, shell, cluster, client } = demo;
  const { machineAddress } = JSON.parse(await sendLabCommand(["facts"])) as LabFacts;
  const steps = new LifecycleSteps({
    installation: cluster,
    client,
    apply: (object) => demo.apply(`${object.metadata.name}.yaml`, object),
    twinrun: (line) => shell.show(`kubectl twinrun ${line} --namespace ${tenantNamespace}`),
    setPower: (node, state) => shell.show(`make ${state === "on" ? "lab-power-on" : "lab-shut-down"} NODE=${node}`),
    announce: (step) => narrator.announce(step),
    log: (line) => narrator.log(line),
  });
  return withHostVault(cluster, machineAddress, async () => [
    ...(await steps.growDisk()),
    ...(await steps.resetHungGuest()),
    ...(await steps.stopAndRebootNodes()),
    ...(await steps.restoreDroppedTable()),
  ]);
}

await runChapter(
  run,
  `${formatProtectedVmDeletion(tenantNamespace, "till", "shop")} && ` +
    `kubectl delete drpolicy,secret ${HOST_VAULT_POLICY} --namespace ${systemNamespace} --ignore-not-found`,
);
