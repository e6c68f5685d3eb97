/**
 * The controllers that k3s and config/bundle/prepare-host.sh bring, as one process on the site's gateway: k3s's Helm controller and
 * local-path, and the lab's KubeVirt and CDI. Each add-on appears only when the script has asked for it.
 *
 * It prints each new state of the ProtectedVMs as a line of JSON, because the test has no route to the site.
 *
 * usage: add-ons.ts OPTIONS      with {@link AddOnOptions} as JSON
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse } from "yaml";
import { ApiClient, applyPatch } from "../../kubernetes/api-client.ts";
import type { Certificate } from "../../kubernetes/certificates.ts";
import { openControlPlaneCertificates, writeKubeconfigFile } from "../../kubernetes/control-plane-certificates.ts";
import { startKubevirt } from "../../kubernetes/kubevirt/lab-kubevirt.ts";
import type { LauncherImage } from "../../kubernetes/kubevirt/launcher-image.ts";
import { k3sStorageClass, LabStorage } from "../../kubernetes/storage.ts";
import { gatewayAddress } from "../network.ts";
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

async function runLocalPath(): Promise<void> {
  await apply(`${appsPath}/deployments`, [localPathDeployment]);
  const localPath = { className: k3sStorageClass, directory: storagePath };
  await new LabStorage(admin, (node, path) => path.replace(storagePath, storagePaths[node] ?? ""), localPath).start();
}

async function runHelmController(): Promise<void> {
  await apply(definitionsPath, helmDefinitions);
  const chart = await read("/apis/helm.cattle.io/v1/namespaces/kube-system/helmcharts/multus");
  const values = parse((chart as { spec: { valuesContent: string } }).spec.valuesContent) as MultusValues;
  await apply(definitionsPath, multusDefinitions);
  await apply(`${appsPath}/daemonsets`, [buildMultus(values)]);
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
await Promise.all([runLocalPath(), runHelmController(), runKubevirt(), printProtectedVms()]);
