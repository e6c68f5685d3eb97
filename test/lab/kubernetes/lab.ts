/**
 * Local Kubernetes cluster: a real control plane and nodes (three by default) on the networks of network.ts, with cluster
 * DNS, enforced NetworkPolicies, a storage class backed by node directories, and hardware fault injection.
 *
 * `stop` removes everything. After kill -9 the lab's processes die with their parent, and its files are removed by the
 * next lab or by `node test/lab/hosts.ts clean`.
 */
import type { ChildProcess } from "node:child_process";
import { cpSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { REPLICATION_LINKS_ANNOTATION } from "../../../src/api/requests.ts";
import { type LabRecord, removeDeadLabs, removeLeftovers, type SpawnOptions, writeLabRecord } from "../hosts.ts";
import { deployClusterDns, provideDnsImage } from "./cluster-dns.ts";
import { type ControlPlane, startControlPlane } from "./control-plane.ts";
import type { ControlPlaneHostOptions } from "./control-plane-host.ts";
import { FaultyVolumes } from "./faulty-volumes.ts";
import { provideImageStore } from "./image-store.ts";
import { LabClient } from "./lab-client.ts";
import { LabNetwork, type NetworkName } from "./network.ts";
import { LabNode } from "./node.ts";
import { LabStorage } from "./storage.ts";

export type KubernetesLabOptions = {
  /** Names of at most ten characters. */
  readonly nodes?: readonly string[];
  /**
   * The node that is also the control plane, like a k3s server: both share the address, the links, the disk and the power.
   * By default the control plane is a host of its own.
   */
  readonly controlPlaneNode?: string;
  /**
   * Nodes that join the control plane of `controlPlaneNode`: a second `server`, and a tainted `witness` that has only etcd's third
   * member.
   */
  readonly joinedNodes?: { readonly server: string; readonly witness: string };
  /** docker-archives that every node gets. */
  readonly images?: readonly string[];
  /** Directory for the nodes' disks (several GiB). */
  readonly diskBase?: string;
  readonly auditedGroups?: readonly string[] | undefined;
  readonly log?: (line: string) => void;
};

let startedCount = 0;

/** A lab whose nodes are Ready and have all images. */
export async function startLab(options: KubernetesLabOptions = {}): Promise<KubernetesLab> {
  const { nodes = ["node-a", "node-b", "node-c"], images = [], diskBase = "/tmp", log = () => undefined } = options;
  await removeDeadLabs(log);
  startedCount += 1;
  const id = `tr${process.pid.toString(36)}-l${startedCount}`;
  const directory = join(diskBase, `twinrun-lab-${id}`);
  const namespaces = LabNetwork.listNamespaces(id, nodes);
  const record = writeLabRecord(id, { namespaces, directories: [directory] });
  mkdirSync(directory, { mode: 0o700 });
  const imageStore = provideDnsImage(log).then((dns) => provideImageStore([...images, dns], log));
  // The error surfaces when a node boots.
  imageStore.catch(() => undefined);
  let lab: KubernetesLab | undefined;
  try {
    const network = LabNetwork.create(id, nodes);
    nodes.forEach((node) => {
      network.addNode(node);
    });
    const hosts = listPlaneHosts(options, network, directory);
    const serverAddresses = nodes.map((node) => network.addressingOf(node).address);
    const plane = await startControlPlane({
      namespace: network.planeNamespace,
      address: network.planeAddress,
      ...(hosts.length > 0 && { balanced: { hosts, serverAddresses } }),
      with: ["kube-controller-manager", "kube-scheduler"],
      auditedGroups: options.auditedGroups,
    });
    log("the control plane is ready");
    lab = new KubernetesLab({ record, directory, network, plane, nodes, imageStore });
    await lab.boot(log);
    return lab;
  } catch (cause) {
    await (lab === undefined ? removeLeftovers(record) : lab.stop());
    throw cause;
  }
}

function listPlaneHosts(
  { controlPlaneNode, joinedNodes }: KubernetesLabOptions,
  network: LabNetwork,
  directory: string,
): readonly Required<ControlPlaneHostOptions>[] {
  return [controlPlaneNode, joinedNodes?.server, joinedNodes?.witness]
    .filter((name) => name !== undefined)
    .map((name) => {
      const { namespace, address } = network.addressingOf(name);
      const dataDirectory = join(directory, name, "var-lib/etcd");
      return { name, namespace, address, dataDirectory, isEtcdOnly: name === joinedNodes?.witness };
    });
}

/** The labels of k3s, and the taint of docs/guides/two-servers.md. */
const [etcdRole, controlPlaneRole] = ["node-role.kubernetes.io/etcd", "node-role.kubernetes.io/control-plane"];
const witnessTaint = { key: etcdRole, effect: "NoSchedule" };

type Parts = {
  readonly record: LabRecord;
  readonly directory: string;
  readonly network: LabNetwork;
  readonly plane: ControlPlane;
  readonly nodes: readonly string[];
  readonly imageStore: Promise<string>;
};

/** Created by {@link startLab}. */
export class KubernetesLab {
  readonly plane: ControlPlane;
  readonly network: LabNetwork;
  /** Holds the disks of the hosts, and is removed with the lab. */
  readonly directory: string;
  readonly #record: LabRecord;
  readonly #nodes: ReadonlyMap<string, LabNode>;
  readonly storage: LabStorage;
  readonly #client: LabClient;
  #teardown: Promise<void> | undefined;

  constructor({ record, directory, network, plane, nodes, imageStore }: Parts) {
    this.directory = directory;
    this.#record = record;
    this.network = network;
    this.plane = plane;
    this.#nodes = new Map(
      nodes.map((name) => {
        const addressing = network.addressingOf(name);
        const files = { directory: join(directory, name), imageStore };
        const taints = plane.findHost(name)?.hasApiServer === false ? [witnessTaint] : [];
        return [name, new LabNode({ plane, name, addressing, taints, ...files, id: addressing.namespace })];
      }),
    );
    this.#client = new LabClient(network.clientNamespace);
    this.storage = new LabStorage(plane.admin, (node, path) => this.#nodes.get(node)?.diskPath(path));
  }

  get kubeconfigPath(): string {
    return this.plane.kubeconfigPath;
  }

  get nodeNames(): readonly string[] {
    return [...this.#nodes.keys()];
  }

  node(name: string): LabNode {
    return present(this.#nodes.get(name), `there is a node ${name}`);
  }

  /** Boots all nodes in parallel during startup. */
  async boot(log: (line: string) => void): Promise<void> {
    await this.storage.start();
    await deployClusterDns(this.plane.admin);
    await Promise.all(
      [...this.#nodes.values()].map(async (node) => {
        const bootedAt = new Date();
        await node.boot();
        await this.#finish(node, bootedAt);
        log(`${node.name} is ready`);
      }),
    );
  }

  isPoweredOn(name: string): boolean {
    return this.node(name).initPid !== undefined;
  }

  /** Takes the node's links down, then kills its processes. Its disk is preserved. */
  async powerOff(name: string): Promise<void> {
    if (!this.isPoweredOn(name)) {
      return;
    }
    this.network.dropCarrier(name);
    await Promise.all([this.node(name).kill(), this.plane.findHost(name)?.killAll()]);
  }

  /**
   * Resolves when the node is Ready, before its pods have started; or when it has booted, if the control plane's nodes are off.
   * Restores its links, except for node-to-node cuts.
   */
  async powerOn(name: string): Promise<void> {
    if (this.isPoweredOn(name)) {
      return;
    }
    const bootedAt = new Date();
    this.network.addNode(name);
    await Promise.all([this.node(name).boot(), this.plane.findHost(name)?.boot()]);
    await this.storage.faulty?.remount(name);
    const servers = this.nodeNames.filter((node) => this.plane.findHost(node)?.hasApiServer === true);
    if (servers.length === 0 || servers.some((node) => this.isPoweredOn(node))) {
      await this.#finish(this.node(name), bootedAt);
    }
  }

  /**
   * Makes a running node the only control plane, from the backup of a control plane's host. Like a restore in k3s, this resets etcd's
   * revision to that of the backup, and restarts the node's kubelet, but none of its containers.
   */
  async restoreControlPlane(name: string, backup: string): Promise<void> {
    const restoredAt = new Date();
    const hosts = listPlaneHosts({ controlPlaneNode: name }, this.network, this.directory);
    cpSync(backup, present(hosts[0], "a host").dataDirectory, { recursive: true });
    await this.plane.replaceHosts(hosts);
    await this.node(name).reconnect();
    await this.#finish(this.node(name), restoredAt);
  }

  /** Drops traffic between a node and a network, or only `peer`, without carrier loss. */
  cutLink(node: string, network: NetworkName, peer?: string): void {
    this.network.cutLink(node, network, peer);
  }

  restoreLink(node: string, network: NetworkName, peer?: string): void {
    this.network.restoreLink(node, network, peer);
  }

  /** Unplugs the node's cable, so that it sees the carrier loss. */
  pullCable(node: string, network: NetworkName): void {
    this.network.setCarriers(node, [network], "down");
  }

  plugCable(node: string, network: NetworkName): void {
    this.network.setCarriers(node, [network], "up");
  }

  /** Enables fault injection for new volumes. */
  provideFaultyVolumes(): FaultyVolumes {
    this.storage.faulty ??= new FaultyVolumes((name) => this.node(name));
    return this.storage.faulty;
  }

  /** New volumes are directories again. The claims of all faulty volumes must have been deleted. */
  async removeFaultyVolumes(): Promise<void> {
    await this.storage.faulty?.close();
    this.storage.faulty = undefined;
  }

  /** Resets the client, repairs all disks, and powers all nodes on. */
  async heal(): Promise<void> {
    await this.#client.reset();
    await this.storage.faulty?.repairDisks();
    await Promise.all(this.nodeNames.map((name) => this.powerOn(name)));
  }

  /** The API server crashes, and is not started again before {@link startApiServer}. */
  stopApiServer(): Promise<void> {
    return this.plane.kill("kube-apiserver");
  }

  /**
   * Resolves when the API server is ready. After a minute's outage the cluster needs as long again to recover, because
   * its components have backed off to about thirty seconds. Until then controllers see no changes and nodes count as
   * lost.
   */
  startApiServer(): Promise<void> {
    this.plane.start("kube-apiserver");
    return this.plane.waitUntilReady();
  }

  stopKubelet(node: string): Promise<void> {
    return this.node(node).stopDaemon("kubelet");
  }

  startKubelet(node: string): Promise<void> {
    return this.node(node).startDaemon("kubelet");
  }

  /** Runs a command as root in a node's namespaces. Returns stdout, or throws with stderr. */
  nodeExec(node: string, command: readonly string[]): Promise<string> {
    return this.node(node).execute(command);
  }

  async importImage(node: string, archive: string): Promise<void> {
    await this.node(node).importImage(archive);
  }

  /** Starts a process on the client ({@link LabClient}). */
  spawn(host: "c", command: readonly string[], options?: SpawnOptions): ChildProcess {
    return this.#client.spawn(host, command, options);
  }

  execute(host: "c", command: readonly string[]): Promise<string> {
    return this.#client.execute(host, command);
  }

  /** Idempotent: all callers await the same teardown. */
  stop(): Promise<void> {
    this.#teardown ??= this.#destroy();
    return this.#teardown;
  }

  async #destroy(): Promise<void> {
    this.storage.stop();
    await this.storage.faulty?.repairDisks();
    await Promise.all([...this.#nodes.values()].map((node) => node.kill()));
    await this.storage.faulty?.close();
    await this.plane.stop();
    this.network.close();
    await removeLeftovers(this.#record);
  }

  /** Waits until the node is Ready, then sets the roles, links and storage capacity that its kubelet cannot detect. */
  async #finish(node: LabNode, bootedAt: Date): Promise<void> {
    await node.waitUntilReady(bootedAt);
    const { address, replicationAddress } = node.addressing;
    const annotations = {
      [REPLICATION_LINKS_ANNOTATION]: `replication=${replicationAddress},management=${address}`,
    };
    const host = this.plane.findHost(node.name);
    const labels = {
      ...(host && { [etcdRole]: "true" }),
      ...(host?.hasApiServer === true && { [controlPlaneRole]: "true" }),
    };
    const storage = { "ephemeral-storage": "50Gi" };
    const patch = (path: string, body: object) =>
      this.plane.admin.send("PATCH", path, { body, type: "application/merge-patch+json" });
    await patch(`/api/v1/nodes/${node.name}`, { metadata: { annotations, labels } });
    await patch(`/api/v1/nodes/${node.name}/status`, { status: { capacity: storage, allocatable: storage } });
  }
}
