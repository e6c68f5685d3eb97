/**
 * Multus of the lab: a CNI plugin that containerd runs on a node after the one of the pod's own network.
 *
 * A pod with the annotation k8s.v1.cni.cncf.io/networks gets an interface for each NetworkAttachmentDefinition that it names, from
 * the real plugin that the definition names, and the annotation k8s.v1.cni.cncf.io/network-status. As with Multus, the pod does not
 * start while a definition is missing. The IPAM `whereabouts` is simulated by host-local in a directory that all nodes share.
 *
 * A requested `mac` and `ips` go to the plugin. With `namespaceIsolation` in Multus's ConfigMap, a pod may use only the
 * definitions of its own namespace and of `default`.
 *
 * Each node has a copy of this file on its disk, so it imports only Node's own modules.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { text } from "node:stream/consumers";

type Result = {
  readonly interfaces?: readonly { readonly name: string; readonly mac?: string; readonly sandbox?: string }[];
  readonly ips?: readonly { readonly address: string }[];
};
/** CNI configuration that containerd passes on stdin. */
type Call = {
  readonly name: string;
  readonly server: string;
  readonly prevResult?: Result;
  readonly runtimeConfig?: { readonly "io.kubernetes.cri.pod-annotations"?: Readonly<Record<string, string>> };
};
type Selection = {
  readonly name: string;
  readonly namespace?: string;
  readonly interface?: string;
  readonly mac?: string;
  readonly ips?: readonly string[];
};
type Ipam = {
  readonly type?: string;
  readonly range?: string;
  readonly range_start?: string;
  readonly range_end?: string;
};
type Config = { readonly type: string; readonly name?: string; readonly ipam?: Ipam };
type Delegate = { readonly device: string; readonly config: Config; readonly args: string };

const ownDirectory = "/var/lib/lab";
/** On the node's disk, so that addresses are released even after a power loss. */
const delegatesDirectory = "/var/lib/cni/multus";
const delegatesPath = `${delegatesDirectory}/${process.env["CNI_CONTAINERID"] ?? ""}`;
const apiMsMax = 30_000;

async function addNetworks(call: Call): Promise<void> {
  const annotation = call.runtimeConfig?.["io.kubernetes.cri.pod-annotations"]?.["k8s.v1.cni.cncf.io/networks"] ?? "";
  if (annotation.trim() === "") {
    return;
  }
  const podNamespace = readArgument("K8S_POD_NAMESPACE");
  const statuses: object[] = [{ name: call.name, ...describeInterface(call.prevResult ?? {}), default: true }];
  const delegates: Delegate[] = [];
  mkdirSync(delegatesDirectory, { recursive: true });
  for (const [index, selection] of parseSelections(annotation).entries()) {
    const { name, namespace = podNamespace, interface: device = `net${index + 1}` } = selection;
    await checkIsolation(call, podNamespace, namespace);
    const delegate = { device, config: await readConfig(call, namespace, name), args: encodeArguments(selection) };
    delegates.push(delegate);
    writeFileSync(delegatesPath, JSON.stringify(delegates));
    statuses.push({ name: `${namespace}/${name}`, ...describeInterface(JSON.parse(runDelegate(delegate)) as Result) });
  }
  const annotations = { "k8s.v1.cni.cncf.io/network-status": JSON.stringify(statuses, undefined, 4) };
  const path = `/api/v1/namespaces/${podNamespace}/pods/${readArgument("K8S_POD_NAME")}/status`;
  await callApiServer(call, path, { metadata: { annotations } });
}

async function checkIsolation(call: Call, podNamespace: string, namespace: string): Promise<void> {
  if (namespace === podNamespace || namespace === "default") {
    return;
  }
  const path = "/api/v1/namespaces/kube-system/configmaps?fieldSelector=metadata.name=multus-daemon-config";
  const { items } = JSON.parse(await callApiServer(call, path)) as { items: { data: Record<string, string> }[] };
  const config = JSON.parse(items[0]?.data["daemon-config.json"] ?? "{}") as { namespaceIsolation?: boolean };
  if (config.namespaceIsolation === true) {
    throw new Error(
      "namespace isolation enabled, annotation violates permission, " +
        `pod is in namespace ${podNamespace} but refers to target namespace ${namespace}`,
    );
  }
}

const encodeArguments = ({ mac, ips }: Selection): string =>
  [
    process.env["CNI_ARGS"] ?? "",
    ...(mac === undefined ? [] : [`MAC=${mac}`]),
    ...(ips === undefined ? [] : [`IP=${ips.join(",")}`]),
  ].join(";");

function removeNetworks(): void {
  if (existsSync(delegatesPath)) {
    (JSON.parse(readFileSync(delegatesPath, "utf8")) as Delegate[]).forEach(runDelegate);
    rmSync(delegatesPath);
  }
}

function readArgument(name: string): string {
  const pairs = (process.env["CNI_ARGS"] ?? "").split(";").map((pair) => pair.split("="));
  return pairs.find(([key]) => key === name)?.[1] ?? "";
}

/** Either a list in JSON, or `[NAMESPACE/]NAME[@INTERFACE]` with commas between them. */
function parseSelections(annotation: string): Selection[] {
  if (annotation.trim().startsWith("[")) {
    return JSON.parse(annotation) as Selection[];
  }
  return annotation.split(",").map((item) => {
    const groups = /^(?:(?<namespace>[^/@]+)\/)?(?<name>[^/@]+)(?:@(?<interface>[^/@]+))?$/.exec(item.trim())?.groups;
    if (groups === undefined) {
      throw new Error(`invalid network object: ${item}`);
    }
    return groups as Omit<Selection, "ips">;
  });
}

async function readConfig(call: Call, namespace: string, name: string): Promise<Config> {
  const path = `/apis/k8s.cni.cncf.io/v1/namespaces/${namespace}/network-attachment-definitions/${name}`;
  const { spec } = JSON.parse(await callApiServer(call, path)) as { spec: { config: string } };
  const config = { name, ...(JSON.parse(spec.config) as Config) };
  if (config.ipam?.type !== "whereabouts") {
    return config;
  }
  const { range: subnet, range_start: rangeStart, range_end: rangeEnd } = config.ipam;
  const ipam = { type: "host-local", dataDir: "/run/lab/addresses", ranges: [[{ subnet, rangeStart, rangeEnd }]] };
  return { ...config, ipam };
}

/** Runs the plugin with the same CNI command and returns its output. */
function runDelegate({ device, config, args }: Delegate): string {
  const { status, stdout, error } = spawnSync(`${process.env["CNI_PATH"] ?? ""}/${config.type}`, {
    input: JSON.stringify(config),
    env: { ...process.env, CNI_IFNAME: device, CNI_ARGS: args },
    encoding: "utf8",
  });
  if (status !== 0) {
    throw new Error(`error with network ${config.name ?? ""}: ${error?.message ?? stdout}`);
  }
  return stdout;
}

function describeInterface({ interfaces = [], ips = [] }: Result): object {
  const inPod = interfaces.find(({ sandbox }) => sandbox !== undefined);
  const addresses = ips.map(({ address }) => address.split("/")[0]);
  return { interface: inPod?.name, ips: addresses.length === 0 ? undefined : addresses, mac: inPod?.mac, dns: {} };
}

/** Reads the object, or patches it. */
function callApiServer({ server }: Call, path: string, patch?: object): Promise<string> {
  const options = {
    method: patch === undefined ? "GET" : "PATCH",
    headers: { "content-type": "application/merge-patch+json" },
    ca: readFileSync(`${ownDirectory}/ca.crt`),
    cert: readFileSync(`${ownDirectory}/multus.crt`),
    key: readFileSync(`${ownDirectory}/multus.key`),
    signal: AbortSignal.timeout(apiMsMax),
    agent: false,
  };
  return new Promise((resolve, reject) => {
    const sent = request(`${server}${path}`, options, (response) => {
      text(response).then((body) => {
        if (response.statusCode === 200) {
          resolve(body);
        } else {
          reject(new Error(`${path}: status ${String(response.statusCode)}`));
        }
      }, reject);
    });
    sent.on("error", reject).end(patch === undefined ? undefined : JSON.stringify(patch));
  });
}

try {
  const call = JSON.parse(await text(process.stdin)) as Call;
  if (process.env["CNI_COMMAND"] === "ADD") {
    await addNetworks(call);
    process.stdout.write(JSON.stringify(call.prevResult));
  } else if (process.env["CNI_COMMAND"] === "DEL") {
    removeNetworks();
  }
} catch (cause) {
  const msg = `Multus: ${cause instanceof Error ? cause.message : String(cause)}`;
  process.stdout.write(JSON.stringify({ cniVersion: "0.4.0", code: 999, msg }));
  process.exitCode = 1;
}
