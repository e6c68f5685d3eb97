/**
 * libvirt's own live migration with storage on the lab's cluster, as KubeVirt drives it: into a new launcher pod with blank volumes
 * on another node. The stream goes straight over the pods' network, without KubeVirt's TLS proxy.
 */
import { linkSync } from "node:fs";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { present } from "../../src/lib/assert.ts";
import { mergeJson } from "../../src/lib/json-merge.ts";
import { buildMachine } from "../e2e/guest-manifests.ts";
import { kubectl } from "../e2e/kubectl.ts";
import {
  findLauncherPod,
  type Launcher,
  libvirtUriOf,
  type OrdinaryMachine,
  runInLauncher,
} from "../e2e/ordinary-machine.ts";
import { type Platform, tenantNamespace } from "../e2e/platform.ts";
import { waitUntil } from "../e2e/wait-until.ts";
import { migrationTargetAnnotation, podPaths } from "../lab/kubernetes/kubevirt/vmi.ts";

const sourceSocket = "source-sock";
/** In MiB per second, above the lab's bandwidth. QEMU's default would throttle the copy. */
const bandwidth = "10000";

const receiverOf = ({ name }: OrdinaryMachine): { readonly namespace: string; readonly name: string } => ({
  namespace: tenantNamespace,
  name: `${name}-receiver`,
});

/** Resolves when the guest runs on the machine's target node. Its own instance ends, and is not started again. */
export async function migrateByLibvirt(platform: Platform, machine: OrdinaryMachine): Promise<void> {
  await machine.changeSpec({ runStrategy: "Manual" });
  const target = await startReceiver(platform, machine);
  const source = present(await findLauncherPod(platform, machine.instance.metadata), "the pod of the source");
  // The lab's nodes have their disks on one file system, so a link lets one virsh reach both daemons.
  const pathOf = (node: string, { metadata }: Launcher, socket: string): string =>
    platform.lab
      .node(node)
      .diskPath(
        `/var/lib/kubelet/pods/${metadata.uid ?? ""}/volumes/kubernetes.io~empty-dir/libvirt-runtime/${socket}`,
      );
  linkSync(pathOf(machine.source, source, "libvirt-sock"), pathOf(machine.target, target, sourceSocket));
  const address = present(target.status?.podIP, "the address of the receiver");
  const receiver = receiverOf(machine);
  // The domain's sockets are in a directory that is named after its instance.
  await runInLauncher(platform, receiver, ["mkdir", `${podPaths.private}/${machine.instance.metadata.uid}`]);
  await runInLauncher(platform, receiver, [
    ...["virsh", "--connect", libvirtUriOf(sourceSocket), "migrate", "--live", "--copy-storage-all"],
    ...["--migrateuri", `tcp://${address}`, "--listen-address", address, "--bandwidth", bandwidth],
    ...[`${tenantNamespace}_${machine.name}`, libvirtUriOf()],
  ]);
}

async function startReceiver(platform: Platform, machine: OrdinaryMachine): Promise<Launcher> {
  const receiver = receiverOf(machine);
  const template = {
    metadata: { annotations: { [migrationTargetAnnotation]: "true" } },
    spec: { nodeSelector: { "kubernetes.io/hostname": machine.target } },
  };
  const twin = buildMachine({ name: receiver.name, kind: "busybox", address: machine.address });
  await platform.apply(mergeJson(twin, { spec: { template } }) as KubeObject);
  const pod = await waitUntil("the receiver's pod runs", () => findLauncherPod(platform, receiver));
  const logs = ["logs", "--namespace", tenantNamespace, pod.metadata.name, "--container", "compute"];
  await waitUntil("the receiver is ready", async () =>
    (await kubectl(platform, ...logs)).includes("waiting for a migration"),
  );
  return pod;
}

/** Ends the guest that {@link migrateByLibvirt} has moved. */
export async function removeReceiver(platform: Platform, machine: OrdinaryMachine): Promise<void> {
  await platform.cluster.remove({ kind: kindOf("kubevirt.io/v1", "VirtualMachine"), ...receiverOf(machine) });
  await waitUntil("the receiver has ended", () => machine.findQemu(machine.target) === undefined);
}
