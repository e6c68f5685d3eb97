/**
 * A real node for a control plane of test/lab/kubernetes: kubelet, containerd, CNI, kube-proxy and k3s's controller for
 * NetworkPolicies, kube-router, in namespaces of its own (node.sh).
 *
 * There is no registry: images are given as archives, and pods ask for them with IfNotPresent or Never.
 *
 * A node sees this machine's files, but /var/lib and /var/log are its own: they are its disk, a directory here, and stay when
 * it loses power. /run is in memory and does not. Paths are those that every node has: /var/lib/kubelet, /var/log/pods,
 * /run/containerd/containerd.sock.
 */
import { spawn, type ChildProcess, type StdioOptions } from "node:child_process";
import { closeSync, copyFileSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../../src/lib/assert.ts";
import { Failure } from "../../../src/lib/failure.ts";
import { collectOutput } from "../command-output.ts";
import { type LabRecord, removeLeftovers, writeLabRecord } from "../hosts.ts";
import { findChild } from "../namespace-processes.ts";
import { addressPlans, ipFamilies } from "./addresses.ts";
import { dnsSettings } from "./cluster-dns.ts";
import { busyboxImage, copyImageStore } from "./image-store.ts";
import type { Certificate } from "./certificates.ts";
import type { ControlPlane } from "./control-plane.ts";
import { writeKubeconfigFile } from "./control-plane-certificates.ts";
import type { NodeAddressing } from "./network.ts";
import { nodePrograms, requireCniDirectory, requireDebianRoot, requirePrograms } from "./programs.ts";

export { findDebianRoot } from "./programs.ts";

export class NodeFailure extends Failure<{ readonly code: "NodeNotReady" }> {}

export type NodeOptions = {
  readonly plane: ControlPlane;
  readonly name: string;
  readonly addressing: NodeAddressing;
  /** The node's disk. */
  readonly directory: string;
  /** Initial containerd store (image-store.ts). */
  readonly imageStore: Promise<string>;
  /** Name of the node's cgroups, unique on this host. */
  readonly id: string;
  /** The taints with which the node registers. */
  readonly taints?: readonly object[];
};

export type NodeDaemon = "containerd" | "kube-proxy" | "kube-router" | "kubelet";

const timeoutMs = 120_000;

type Running = { readonly record: LabRecord; readonly init: ChildProcess; readonly initPid?: number };

export const containerdSocket = "/run/containerd/containerd.sock";

/** A node is off until {@link boot}. The caller creates its network first, and removes it after {@link kill}. */
export class LabNode {
  readonly #options: NodeOptions;
  readonly #files: Promise<Credentials>;
  #running: Running | undefined;

  constructor(options: NodeOptions) {
    this.#options = options;
    this.#files = writeFiles(options);
    // The error surfaces in boot().
    this.#files.catch(() => undefined);
  }

  get name(): string {
    return this.#options.name;
  }

  get addressing(): NodeAddressing {
    return this.#options.addressing;
  }

  /** Host PID of the node's init process. */
  get initPid(): number | undefined {
    return this.#running?.initPid;
  }

  /** Maps a path in the node's /var/lib or /var/log to the host. Also works while the node is off. */
  diskPath(path: string): string {
    const inside = /^[/]var[/](lib|log)[/](.*)$/.exec(path);
    assert(inside !== null, `${path} is on the node's disk`);
    return join(this.#options.directory, `var-${inside[1] ?? ""}`, inside[2] ?? "");
  }

  /** Powers the node on, and resolves when containerd responds. */
  async boot(): Promise<void> {
    const { id, name, addressing, directory } = this.#options;
    assert(this.#running === undefined, `node ${name} has no power`);
    writeClientConfigs(this.#options, await this.#files);
    const programs = [...requirePrograms(nodePrograms).values()];
    const record = writeLabRecord(id, { namespaces: [addressing.namespace], directories: [], controlGroups: [id] });
    mkdirSync(this.diskPath("/var/log/"), { recursive: true });
    const log = openSync(this.diskPath("/var/log/init.log"), "a");
    const init = spawn(
      "ip",
      [
        ...["netns", "exec", addressing.namespace, "setpriv", "--pdeathsig", "KILL"],
        ...["unshare", "--mount", "--pid", "--uts", "--fork", "--kill-child", "--mount-proc"],
        ...["bash", join(import.meta.dirname, "node.sh"), directory, name, id],
      ],
      {
        detached: true,
        stdio: ["ignore", log, log],
        env: {
          ...process.env,
          DEBIAN_ROOT: requireDebianRoot(),
          CNI_PLUGINS: requireCniDirectory(),
          PROGRAMS: programs.join(":"),
          ROUTER_FLAGS: listRouterArguments(name, "/var/lib/lab/router-kubeconfig").join(" "),
          NODEJS: process.execPath,
          NODE_ADDRESS: addressing.addresses.join(),
        },
      },
    );
    closeSync(log);
    this.#running = { record, init };
    this.#running = { record, init, initPid: await this.#waitForInit(init) };
    await this.#waitForSocket();
  }

  /** Simulates a power loss: kills all processes and removes the network namespace. The disk is preserved. */
  async kill(): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    if (running !== undefined) {
      await killInit(running);
      await removeLeftovers(running.record);
    }
  }

  /** Starts a process as root in the node's namespaces. */
  spawn(command: readonly string[], stdio: StdioOptions = ["ignore", "pipe", "pipe"]): ChildProcess {
    const initPid = present(this.initPid, `node ${this.name} has power`);
    const path = `/run/lab/programs:/run/lab/debian/usr/bin:/run/lab/debian/usr/sbin:${process.env["PATH"] ?? ""}`;
    return spawn(
      "nsenter",
      [
        ...["--target", String(initPid), "--mount", "--net", "--pid", "--uts", "--wd=/"],
        "env",
        `PATH=${path}`,
        ...command,
      ],
      { detached: true, stdio },
    );
  }

  /** Runs a command. Returns stdout, or throws with stderr. */
  execute(command: readonly string[], input: "ignore" | number = "ignore"): Promise<string> {
    return collectOutput(this.spawn(command, [input, "pipe", "pipe"]), command, this.name);
  }

  /** Makes the archive's images available to pods with imagePullPolicy IfNotPresent or Never. */
  async importImage(archive: string): Promise<void> {
    const file = openSync(archive, "r");
    try {
      await this.execute(
        ["ctr", "--address", containerdSocket, "--namespace", "k8s.io", "images", "import", "-"],
        file,
      );
    } finally {
      closeSync(file);
    }
  }

  /** Kills a daemon with -9 and prevents its restart. Pods keep running. */
  async stopDaemon(name: NodeDaemon): Promise<void> {
    await this.execute(["sh", "-c", `touch /run/lab/stopped/${name} && kill -9 "$(cat /run/lab/${name}.pid)"`]);
  }

  async startDaemon(name: NodeDaemon): Promise<void> {
    await this.execute(["rm", "-f", `/run/lab/stopped/${name}`]);
  }

  /** Restarts the API server's clients with the control plane's present address. Pods keep running. */
  async reconnect(): Promise<void> {
    writeClientConfigs(this.#options, await this.#files);
    for (const name of ["kubelet", "kube-proxy", "kube-router"] as const) {
      await this.stopDaemon(name);
      await this.startDaemon(name);
    }
  }

  async #waitForInit(init: ChildProcess): Promise<number> {
    for (;;) {
      assertAlive(init, this.name);
      // The parent execs several wrappers before it forks init.
      const pid = init.pid === undefined ? undefined : findChild(init.pid);
      if (pid !== undefined) {
        return pid;
      }
      await sleep(10);
    }
  }

  async #waitForSocket(): Promise<void> {
    // In the first moments its /run may still be this machine's, which may have a containerd of its own.
    const command = ["sh", "-c", `test -e /run/lab/containerd.pid && ctr --address ${containerdSocket} version`];
    const startedAtMs = performance.now();
    while (
      !(await this.execute(command).then(
        () => true,
        () => false,
      ))
    ) {
      assertAlive(present(this.#running, "power").init, this.name);
      if (performance.now() - startedAtMs > timeoutMs) {
        throw new NodeFailure(
          { code: "NodeNotReady" },
          `no containerd on ${this.name}: ${this.#readLogTail("containerd")}`,
        );
      }
      await sleep(100);
    }
  }

  /** Waits for a report from this boot's kubelet, ignoring stale status from the previous boot. */
  async waitUntilReady(bootedAt: Date): Promise<void> {
    const startedAtMs = performance.now();
    while (!(await this.#isReady(bootedAt))) {
      assertAlive(present(this.#running, "power").init, this.name);
      if (performance.now() - startedAtMs > timeoutMs) {
        throw new NodeFailure(
          { code: "NodeNotReady" },
          `node ${this.name} is not ready: ${this.#readLogTail("kubelet")}`,
        );
      }
      await sleep(100);
    }
  }

  async #isReady(bootedAt: Date): Promise<boolean> {
    const { admin } = this.#options.plane;
    // The API server may be booting too.
    const [node, lease] = await Promise.all([
      admin.send("GET", `/api/v1/nodes/${this.name}`),
      admin.send("GET", `/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/${this.name}`),
    ]).catch(() => [undefined, undefined]);
    if (node?.status !== 200 || lease?.status !== 200) {
      return false;
    }
    const { status } = node.body as { status: { conditions?: { type: string; status: string }[] } };
    const { spec } = lease.body as { spec: { renewTime: string } };
    const isReady = status.conditions?.some(({ type, status }) => type === "Ready" && status === "True") === true;
    return isReady && new Date(spec.renewTime) > bootedAt;
  }

  #readLogTail(name: NodeDaemon): string {
    return readFileSync(this.diskPath(`/var/log/${name}.log`), "utf8")
      .trimEnd()
      .split("\n")
      .slice(-5)
      .join("\n");
  }
}

function assertAlive({ exitCode, signalCode }: ChildProcess, name: string): void {
  if (exitCode !== null || signalCode !== null) {
    throw new NodeFailure({ code: "NodeNotReady" }, `node ${name} exited with ${signalCode ?? String(exitCode)}`);
  }
}

/** A PID namespace dies with its init, and the parent exits once all its processes are dead. */
async function killInit({ init, initPid }: Running): Promise<void> {
  if (init.exitCode !== null || init.signalCode !== null) {
    return;
  }
  const ended = new Promise((resolve) => init.once("exit", resolve));
  if (initPid === undefined) {
    init.kill("SIGKILL");
  } else {
    process.kill(initPid, "SIGKILL");
  }
  await ended;
}

type Credentials = { readonly kubelet: Certificate; readonly proxy: Certificate; readonly router: Certificate };

async function writeFiles({ plane, name, directory, imageStore, id, taints = [] }: NodeOptions): Promise<Credentials> {
  const own = join(directory, "var-lib/lab");
  mkdirSync(join(own, "cni"), { recursive: true, mode: 0o700 });
  const [, kubelet, proxy, router, multus] = await Promise.all([
    imageStore.then((store) => copyImageStore(store, join(directory, "var-lib/containerd"))),
    plane.ca.issue({ name, subject: `/O=system:nodes/CN=system:node:${name}` }),
    plane.ca.issue({ name: `${name}-proxy`, subject: "/CN=system:kube-proxy" }),
    plane.ca.issue({ name: `${name}-router`, subject: "/O=system:masters/CN=kube-router" }),
    plane.ca.issue({ name: `${name}-multus`, subject: "/O=system:masters/CN=multus" }),
  ]);
  copyFileSync(plane.ca.certPath, join(own, "ca.crt"));
  copyFileSync(multus.certPath, join(own, "multus.crt"));
  copyFileSync(multus.keyPath, join(own, "multus.key"));
  copyFileSync(join(import.meta.dirname, "multus.ts"), join(own, "multus.mts"));
  writeFileSync(join(own, "multus"), multusStarter, { mode: 0o755 });
  writeFileSync(join(own, "resolv.conf"), "nameserver 127.0.0.1\n");
  writeFileSync(join(own, "containerd.toml"), encodeContainerdConfig(containerdPaths));
  writeFileSync(join(own, "kubelet.yaml"), JSON.stringify({ ...kubeletConfig(id), registerWithTaints: taints }));
  writeFileSync(join(own, "kube-proxy.yaml"), JSON.stringify(proxyConfig(name)));
  return { kubelet, proxy, router };
}

/** Writes the files that name the API server. */
function writeClientConfigs({ plane, name, directory, addressing }: NodeOptions, credentials: Credentials): void {
  const own = join(directory, "var-lib/lab");
  const url = plane.urlFor(name);
  writeKubeconfigFile(join(own, "kubeconfig"), name, url, credentials.kubelet);
  writeKubeconfigFile(join(own, "proxy-kubeconfig"), `${name}-proxy`, url, credentials.proxy);
  writeKubeconfigFile(join(own, "router-kubeconfig"), `${name}-router`, url, credentials.router);
  writeFileSync(join(own, "cni/10-lab.conflist"), JSON.stringify(networkConfig(addressing, url)));
}

const multusStarter = `#!/bin/sh
NODE_COMPILE_CACHE=/run/lab/compiled exec /run/lab/nodejs --no-warnings /var/lib/lab/multus.mts
`;

export type ContainerdPaths = Readonly<Record<"root" | "socket" | "cniPrograms" | "cniConfigs", string>>;

const containerdPaths: ContainerdPaths = {
  root: "/var/lib/containerd",
  socket: containerdSocket,
  cniPrograms: "/run/lab/cni",
  cniConfigs: "/var/lib/lab/cni",
};

/** It ends with the table of the runtime, so that callers can append settings. */
export const encodeContainerdConfig = ({
  root,
  socket,
  cniPrograms,
  cniConfigs,
}: ContainerdPaths): string => `version = 3
root = "${root}"
state = "${dirname(socket)}"
[grpc]
  address = "${socket}"
[plugins."io.containerd.cri.v1.images".pinned_images]
  sandbox = "${busyboxImage}"
[plugins."io.containerd.cri.v1.runtime"]
  # Without CAP_SYS_RESOURCE nothing may get a lower score than its parent.
  restrict_oom_score_adj = true
  disable_apparmor = true
[plugins."io.containerd.cri.v1.runtime".cni]
  bin_dirs = ["${cniPrograms}"]
  conf_dir = "${cniConfigs}"
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
`;

/** Only the controller for NetworkPolicies, with the settings that k3s gives it (pkg/agent/netpol/netpol.go). */
export const listRouterArguments = (node: string, kubeconfigPath: string): string[] => [
  ...["--run-firewall", "--run-router=false", "--run-service-proxy=false", "--strict-external-ip-validation=false"],
  ...[`--kubeconfig=${kubeconfigPath}`, `--hostname-override=${node}`, "--health-port=0"],
  `--service-cluster-ip-range=${addressPlans.map(({ serviceRange }) => serviceRange).join()}`,
  ...["IPv4", "IPv6"].map((family) => `--enable-${family.toLowerCase()}=${String(ipFamilies.includes(family))}`),
];

export const kubeletConfig = (id: string): object => ({
  apiVersion: "kubelet.config.k8s.io/v1beta1",
  kind: "KubeletConfiguration",
  failCgroupV1: false,
  cgroupDriver: "cgroupfs",
  cgroupRoot: `/${id}`,
  enforceNodeAllocatable: [],
  failSwapOn: false,
  // The machine's root device need not be one that the kubelet knows.
  localStorageCapacityIsolation: false,
  // The host's resource usage must not cause evictions in the lab.
  evictionHard: { "memory.available": "0%", "nodefs.available": "0%", "imagefs.available": "0%" },
  imageGCHighThresholdPercent: 100,
  ...dnsSettings,
  resolvConf: "/var/lib/lab/resolv.conf",
  volumePluginDir: "/var/lib/kubelet/volume-plugins",
  containerRuntimeEndpoint: `unix://${containerdSocket}`,
  authentication: {
    anonymous: { enabled: false },
    webhook: { enabled: true },
    x509: { clientCAFile: "/var/lib/lab/ca.crt" },
  },
  authorization: { mode: "Webhook" },
});

export const proxyConfig = (name: string): object => ({
  apiVersion: "kubeproxy.config.k8s.io/v1alpha1",
  kind: "KubeProxyConfiguration",
  hostnameOverride: name,
  clusterCIDR: addressPlans.map(({ podRange }) => podRange).join(),
  clientConnection: { kubeconfig: "/var/lib/lab/proxy-kubeconfig" },
  // These limits belong to the host.
  conntrack: { maxPerCore: 0, min: 0, tcpEstablishedTimeout: "0s", tcpCloseWaitTimeout: "0s" },
});

/**
 * Uses a veth pair per pod instead of a bridge, so that replies to same-node Service traffic pass through the node's
 * NAT. The default route covers Service addresses, which are on no interface.
 */
export function networkConfig(
  addressing: Pick<NodeAddressing, "podRanges">,
  server: string,
): { readonly cniVersion: string; readonly name: string; readonly plugins: readonly object[] } {
  const ipam = {
    type: "host-local",
    // A node that boots has no pods, so no address is taken.
    dataDir: "/run/cni/addresses",
    ranges: addressing.podRanges.map((subnet) => [{ subnet }]),
    routes: addressPlans.map(({ defaultRoute }) => ({ dst: defaultRoute })),
  };
  const multus = { type: "multus", server, capabilities: { "io.kubernetes.cri.pod-annotations": true } };
  return { cniVersion: "0.4.0", name: "lab", plugins: [{ type: "ptp", ipam }, multus] };
}
