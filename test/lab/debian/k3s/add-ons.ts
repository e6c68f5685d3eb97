/**
 * The controllers that k3s and config/bundle/prepare-host.sh bring, as one process on the site's gateway: k3s's controllers for
 * Helm and for etcd's members, CoreDNS, local-path, and the lab's KubeVirt and CDI.
 * Each add-on appears only when the script has asked for it.
 *
 * It prints each new state of the ProtectedVMs as a line of JSON, because the test has no route to the site.
 *
 * usage: add-ons.ts OPTIONS      with {@link AddOnOptions} as JSON
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse } from "yaml";
import { readHostPin } from "../../../../config/release/pins.ts";
import { present } from "../../../../src/lib/assert.ts";
import { ApiClient, applyPatch } from "../../kubernetes/api-client.ts";
import type { Certificate } from "../../kubernetes/certificates.ts";
import { deployClusterDns } from "../../kubernetes/cluster-dns.ts";
import { openControlPlaneCertificates, writeKubeconfigFile } from "../../kubernetes/control-plane-certificates.ts";
import { startKubevirt } from "../../kubernetes/kubevirt/lab-kubevirt.ts";
import type { LauncherImage } from "../../kubernetes/kubevirt/launcher-image.ts";
import { k3sStorageClass, LabStorage } from "../../kubernetes/storage.ts";
import { debianHostNames, gatewayAddress, managementAddressOf } from "../network.ts";
import { listBalancerArguments, retry } from "./components.ts";
import {
  buildMultus,
  helmDefinitions,
  localPathDeployment,
  multusDefinitions,
  type MultusValues,
} from "./manifests.ts";
import { localUrl } from "./server.ts";
import { storagePath } from "./settings.ts";

export type AddOnOptions = {
  readonly pkiPath: string;
  /** For its own certificates. */
  readonly directory: string;
  /** The machine's path of each host's storage. */
  readonly storagePaths: Readonly<Record<string, string>>;
  readonly launcher: LauncherImage;
  /** Disk images by their name; see kubevirt/data-volumes.ts. */
  readonly images: Readonly<Record<string, string>>;
};

const { pkiPath, directory, storagePaths, launcher, images } = JSON.parse(process.argv[2] ?? "") as AddOnOptions;
const certificates = await openControlPlaneCertificates(pkiPath, directory);
const admin = new ApiClient(localUrl, certificates.admin);

function log(line: string): void {
  process.stderr.write(`${line}\n`);
}

const read = (path: string): Promise<unknown> =>
  retry(() => admin.send("GET", path).then(({ status, body }) => status === 200 && body));

const patch = (path: string, body: object): Promise<unknown> =>
  retry(async () => (await admin.send("PATCH", path, { body, type: "application/merge-patch+json" })).status === 200);

async function apply(collection: string, objects: readonly object[]): Promise<void> {
  for (const body of objects) {
    const path = `${collection}/${(body as { metadata: { name: string } }).metadata.name}?fieldManager=lab`;
    await retry(async () => (await admin.send("PATCH", path, { body, type: applyPatch })).status < 300);
  }
}

const definitionsPath = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const appsPath = "/apis/apps/v1/namespaces/kube-system";
const available = { status: { conditions: [{ type: "Available", status: "True" }] } };

async function runDnsAndLocalPath(): Promise<void> {
  await retry(() => deployClusterDns(admin).then(() => true));
  await apply(`${appsPath}/deployments`, [localPathDeployment]);
  const localPath = { className: k3sStorageClass, directory: storagePath };
  await new LabStorage(admin, (node, path) => path.replace(storagePath, storagePaths[node] ?? ""), localPath).start();
}

type ChartSpec = { readonly chart: string; readonly version: string; readonly valuesContent: string };

/** Waits for the HelmChart of one of Multus's two charts, which must have the same version. */
function readChart(name: string): Promise<ChartSpec> {
  return retry(async () => {
    const { items } = (await read("/apis/helm.cattle.io/v1/helmcharts")) as { items: readonly { spec: ChartSpec }[] };
    return items.find(({ spec }) => spec.chart === name && spec.version === readHostPin("multus_version"))?.spec;
  });
}

async function runHelmController(): Promise<void> {
  await apply(definitionsPath, helmDefinitions);
  await readChart("rke2-multus-crd");
  await apply(definitionsPath, multusDefinitions);
  const values = parse((await readChart("rke2-multus")).valuesContent) as MultusValues;
  await apply(`${appsPath}/daemonsets`, [buildMultus(values)]);
}

/** As in k3s, the deletion of a Node removes its member of the cluster's etcd. */
async function runMemberController(): Promise<never> {
  for (let earlier: readonly string[] = []; ;) {
    const { items } = (await read("/api/v1/nodes")) as { items: readonly { metadata: { name: string } }[] };
    const nodes = debianHostNames.filter((host) => items.some(({ metadata }) => metadata.name === host));
    for (const deleted of earlier.filter((name) => !nodes.some((node) => node === name))) {
      await retry(() => removeMember(managementAddressOf(present(nodes[0], "a node")), deleted));
    }
    earlier = nodes;
    await sleep(1_000);
  }
}

async function removeMember(address: string, name: string): Promise<boolean> {
  const etcd = new ApiClient(`https://${address}:2379`, certificates.admin);
  const { body } = await etcd.send("POST", "/v3/cluster/member/list", { body: {} });
  const ID = (body as { members: readonly { ID: string; name?: string }[] }).members.find(
    (each) => each.name === name,
  )?.ID;
  return ID === undefined || (await etcd.send("POST", "/v3/cluster/member/remove", { body: { ID } })).status === 200;
}

async function runKubevirt(): Promise<void> {
  const kubevirtPath = "/apis/kubevirt.io/v1/namespaces/kubevirt/kubevirts/kubevirt";
  // The hosts have no KVM.
  await patch(kubevirtPath, { spec: { configuration: { developerConfiguration: { useEmulation: true } } } });
  // The stand-in would otherwise define Multus's resources.
  await read(`${appsPath}/daemonsets/multus`);
  const writeKubeconfig = (name: string, certificate: Certificate): string =>
    writeKubeconfigFile(join(directory, `${name}.kubeconfig`), name, localUrl, certificate);
  const plane = { ca: certificates.authority, writeKubeconfig };
  await startKubevirt({ plane, launchers: [launcher], address: gatewayAddress, images, log });
  await patch(`${kubevirtPath}/status`, available);
  await patch("/apis/cdi.kubevirt.io/v1beta1/cdis/cdi", available);
}

async function printProtectedVms(): Promise<never> {
  for (let last = ""; ;) {
    const { items } = (await read("/apis/twinrun.dev/v1alpha1/protectedvms")) as { items: unknown };
    const line = `${JSON.stringify(items)}\n`;
    process.stdout.write(line === last ? "" : line);
    last = line;
    await sleep(500);
  }
}

spawn("setpriv", ["--pdeathsig", "KILL", process.execPath, ...listBalancerArguments()], { stdio: "inherit" });
await Promise.all([
  runDnsAndLocalPath(),
  runHelmController(),
  runMemberController(),
  runKubevirt(),
  printProtectedVms(),
]);
