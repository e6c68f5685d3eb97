/**
 * System under test as on Kubernetes, without a kubelet: a real API server with GuestPairs, agents on A and B that
 * watch them, a quorum on Q, and QEMUs in pods (launcher-pod.ts). In place of the operator and KubeVirt, this class
 * creates a pod of the requested shape whenever a side has none.
 *
 * The API server is outside the lab's networks. Agents reach it through a relay that can be shut off.
 */
import { chownSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { dirname, join } from "node:path";
import { API_VERSION, encodeCrd } from "../../src/api/custom-resource.ts";
import { guestPairResource, type GuestPairSpec, type GuestPairStatus } from "../../src/api/guest-pair.ts";
import { present } from "../../src/lib/assert.ts";
import type { GuestShape } from "../../src/replication/core/assignment.ts";
import { LauncherPod, QEMU_USER } from "../fixtures/cluster/launcher-pod.ts";
import { type GuestSpec, listGuestArguments, qemuBinary } from "./guests.ts";
import { chooseEngineCache } from "./code-cache.ts";
import { addressOf, type HostName, type Lab, withControlGroups } from "./hosts.ts";
import type { ControlPlane } from "./kubernetes/control-plane.ts";
import { issueCertificates, type LabCertificates, nodeName } from "./lab-certificates.ts";
import { otherHost, pairHosts, type PairHost, type PlacedGuest } from "./placement.ts";
import { Supervised } from "./supervised.ts";

const root = new URL("../..", import.meta.url).pathname;
const main = (name: string): string => join(root, "src/main", `${name}.ts`);

const namespace = "twinrun";
const quorumPort = 7400;
const LAST_LINES = 30;
const pairsPath = `/apis/${API_VERSION}/namespaces/${namespace}/guestpairs`;

export type ObservedSide = NonNullable<GuestPairStatus["sides"]>[number];
/** Backing of a guest's disk in its pods. Default: a raw file on a volume. */
export type PodDisk =
  /** A qcow2 overlay in the pod on the host's file, like KubeVirt's containerDisk. */
  | { readonly tag: "overlay" }
  /** A raw file that KubeVirt makes in the pod. */
  | { readonly tag: "settings" }
  | { readonly tag: "device"; readonly paths: Readonly<Record<PairHost, string>> };
export type PodDisks = Readonly<Record<string, PodDisk>>;

export type PodClusterOptions = {
  readonly podDisks?: PodDisks;
  /** Mounts the directories of the images, as KubeVirt does for a claim, instead of the images alone. */
  readonly mountsVolumes?: boolean;
  /** As `system` of a launcher pod. */
  readonly system?: string | undefined;
  /** A directory that the processes see merged into /etc, in place of a mounted Secret. */
  readonly etcOverlay?: string | undefined;
  /** Gives each new pod a network of its own. Default: its taps are on the host's bridge. */
  readonly attach?: ((host: PairHost) => PodAttachment) | undefined;
};

export type PodAttachment = Pick<GuestSpec, "nics"> & {
  readonly netns: string;
  /** Additional variables of QEMU. */
  readonly environment: Readonly<Record<string, string>>;
};

export type ObservedPair = Readonly<Record<PairHost, ObservedSide | undefined>>;

/** Minimal control plane interface, so that a fake can be used where a real one is too slow. */
export type PodPlane = Pick<ControlPlane, "url" | "kubeconfigPath" | "stop"> & {
  readonly admin: Pick<ControlPlane["admin"], "send">;
};

export class PodCluster {
  readonly lab: Lab;
  readonly plane: PodPlane;
  readonly guest: PlacedGuest;
  readonly #tls: LabCertificates;
  readonly #podDisks: PodDisks;
  readonly #mountsVolumes: boolean;
  readonly #system: string | undefined;
  readonly #etcOverlay: string | undefined;
  readonly #attach: NonNullable<PodClusterOptions["attach"]>;
  readonly quorum: Supervised;
  readonly agents: Readonly<Record<PairHost, Supervised>>;
  readonly #relays: Readonly<Record<PairHost, Supervised>>;
  readonly #pods = new Map<PairHost, LauncherPod>();
  readonly #sockets = new Set<Socket>();
  #apiProxy: Server | undefined;
  /** Every pod created, in order. */
  readonly shapes: string[] = [];
  #reconcileTimer: NodeJS.Timeout | undefined;

  constructor(parts: Pick<PodCluster, "lab" | "plane" | "guest" | "tls"> & PodClusterOptions) {
    const { lab } = parts;
    this.#podDisks = parts.podDisks ?? {};
    this.#mountsVolumes = parts.mountsVolumes === true;
    this.#system = parts.system;
    this.#etcOverlay = parts.etcOverlay;
    this.#attach =
      parts.attach ??
      ((host) => ({ netns: lab.namespaceOf(host), nics: parts.guest.specs[host].nics, environment: {} }));
    this.lab = lab;
    this.plane = parts.plane;
    this.guest = parts.guest;
    this.#tls = parts.tls;
    const { certPath, keyPath, caPath } = this.#tls.q;
    this.quorum = this.#supervise("q", "quorum", [
      ...[main("quorum"), "--listen", `${addressOf("q", "management")}:${quorumPort}`],
      ...["--store", `file:${join(lab.diskDirectory("q"), "quorum")}`],
      ...["--cert", certPath, "--key", keyPath, "--ca", caPath],
    ]);
    this.agents = { a: this.#createAgent("a"), b: this.#createAgent("b") };
    this.#relays = { a: this.#createRelay("a"), b: this.#createRelay("b") };
  }

  get tls(): LabCertificates {
    return this.#tls;
  }

  /** Starts everything except the pair. */
  async start(): Promise<void> {
    await this.#expect("POST", "/api/v1/namespaces", { metadata: { name: namespace } });
    await this.#expect("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", encodeCrd(guestPairResource));
    await this.#startApiProxy();
    this.quorum.start();
    for (const host of pairHosts) {
      this.#relays[host].start();
      this.agents[host].start();
    }
    this.#reconcileTimer = setInterval(() => void this.#reconcilePods().catch(() => undefined), 200);
  }

  async createPair(overrides: Partial<GuestPairSpec> = {}): Promise<void> {
    const sides = pairHosts.map((host) => ({
      node: nodeName(host),
      vmi: { namespace, name: `${this.guest.name}-${host}` },
      links: (["replication1", "replication2"] as const).map((name) => ({ name, host: addressOf(host, name) })),
    }));
    const spec = {
      guest: this.guest.name,
      mode: "FaultTolerant",
      roles: { term: 1, primary: nodeName("a") },
      sides,
      disks: this.guest.specs.a.disks.map(({ id }) => id),
      podDisks: Object.keys(this.#podDisks).filter((id) => this.#podDisks[id]?.tag !== "device"),
      port: 7500,
      checkpoint: { durableCommits: true },
      failover: { detectionTimeoutMs: 2_000 },
      ...overrides,
    };
    const metadata = { name: this.guest.name, namespace };
    for (;;) {
      // The kind is served shortly after its CRD is accepted.
      const { status } = await this.plane.admin.send("POST", pairsPath, {
        body: { apiVersion: API_VERSION, kind: "GuestPair", metadata, spec },
      });
      if (status === 201) {
        return;
      }
    }
  }

  async patchPair(patch: { readonly spec?: Partial<GuestPairSpec>; readonly metadata?: object }): Promise<void> {
    const type = "application/merge-patch+json";
    await this.plane.admin.send("PATCH", `${pairsPath}/${this.guest.name}`, { body: patch, type });
  }

  async deletePair(): Promise<void> {
    await this.#expect("DELETE", `${pairsPath}/${this.guest.name}`);
  }

  async readPair(): Promise<ObservedPair> {
    const { body } = await this.plane.admin.send("GET", `${pairsPath}/${this.guest.name}`);
    const { status } = body as { readonly status?: GuestPairStatus };
    const find = (host: PairHost): ObservedSide | undefined =>
      status?.sides?.find(({ node }) => node === nodeName(host));
    return { a: find("a"), b: find("b") };
  }

  /** Polls until `predicate` is true. Throws with the last state on timeout. */
  async waitFor(
    description: string,
    predicate: (pair: ObservedPair) => boolean,
    timeoutMs: number,
  ): Promise<ObservedPair> {
    const deadlineMs = Date.now() + timeoutMs;
    for (;;) {
      const pair = await this.readPair();
      if (predicate(pair)) {
        return pair;
      }
      if (Date.now() > deadlineMs) {
        throw new Error(`waited ${timeoutMs} ms for: ${description}\n${JSON.stringify(pair, undefined, 1)}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  waitUntilProtected(primary: PairHost, timeoutMs: number): Promise<ObservedPair> {
    const standby = otherHost(primary);
    return this.waitFor(
      `the guest is protected on ${primary}`,
      (pair) => pair[primary]?.state === "protected" && pair[standby]?.state === "holding",
      timeoutMs,
    );
  }

  /** Waits until the pair is in sync again after an agent fault at Unix time `sinceMs`, with either side as primary. */
  waitUntilResynced(sinceMs: number, timeoutMs: number): Promise<ObservedPair> {
    const isInSyncAgain = (side: ObservedSide | undefined): boolean =>
      side?.state === "protected" &&
      side.conditions.some(
        ({ type, lastTransitionTime }) => type === "InSync" && Date.parse(lastTransitionTime) > sinceMs,
      );
    return this.waitFor(
      "the pair is in sync again",
      ({ a, b }) => [a, b].some(isInSyncAgain) && [a, b].some((side) => side?.state === "holding"),
      timeoutMs,
    );
  }

  podOf(host: PairHost): LauncherPod {
    return present(this.#pods.get(host), `a pod on host ${host}`);
  }

  /** Disconnects all agents from the API server until {@link openApi}. */
  async closeApi(): Promise<void> {
    const closed = new Promise((resolve) => this.#apiProxy?.close(resolve));
    this.#sockets.forEach((socket) => socket.destroy());
    await closed;
  }

  openApi(): Promise<void> {
    return this.#startApiProxy();
  }

  /** Returns the tail of every log, for diagnosing a stuck test. */
  describe(): string {
    const logs = readdirSync(this.lab.logDirectory).map((name) => {
      const lines = readFileSync(join(this.lab.logDirectory, name), "utf8").trimEnd().split("\n");
      return `${name}:\n${lines.slice(-LAST_LINES).join("\n")}`;
    });
    const pods = [...this.#pods].map(
      ([host, { output, hasExited }]) => `pod ${host}, over ${hasExited}:\n${output.slice(-2_000)}`,
    );
    return [...logs, ...pods].join("\n");
  }

  async stop(): Promise<void> {
    clearInterval(this.#reconcileTimer);
    await Promise.all(
      [...Object.values(this.agents), ...Object.values(this.#relays), this.quorum].map((each) => each.stop("SIGKILL")),
    );
    await Promise.all([...this.#pods.values()].map((pod) => pod.end()));
    await this.closeApi();
  }

  /** Creates each missing pod in the shape that its agent requests, as the operator does. */
  async #reconcilePods(): Promise<void> {
    const pair = await this.readPair();
    for (const host of pairHosts) {
      const desiredShape = pair[host]?.wantedShape;
      const pod = this.#pods.get(host);
      if (desiredShape !== undefined && (pod === undefined || pod.hasExited)) {
        await pod?.end();
        this.#pods.set(host, this.startPod(host, desiredShape));
      }
    }
  }

  /** Boots the guest on host A in a QEMU that has nothing of Twinrun. Its only monitor is at `monitorPath` in the pod. */
  startOrdinaryPod(vhost = false): {
    readonly pod: LauncherPod;
    readonly domain: string;
    readonly monitorPath: string;
  } {
    const [domain, monitorPath] = [`${namespace}_${this.guest.name}-a`, "/run/libvirt/monitor.sock"];
    const own = ["-name", `guest=${domain},debug-threads=on`, "-qmp", `unix:${monitorPath},server=on,wait=off`];
    const pod = this.startPod("a", "primary", own, vhost);
    this.#pods.set("a", pod);
    return { pod, domain, monitorPath };
  }

  /** With `ordinary` QEMU gets those arguments in place of the hook's. */
  startPod(host: PairHost, shape: GuestShape, ordinary?: readonly string[], vhost = false): LauncherPod {
    const { netns, nics, environment } = this.#attach(host);
    const spec = { ...this.guest.specs[host], nics, options: { ...this.guest.specs[host].options, vhost } };
    this.shapes.push(`${ordinary === undefined ? shape : "ordinary"} on ${host}`);
    writeFileSync(spec.serialLog, "", { flag: "a" });
    const { firmware } = spec.options;
    const images = [...spec.disks.map(({ path }) => path), ...(firmware === undefined ? [] : [firmware.variables])];
    const owned = [spec.serialLog, ...images];
    const devices = Object.values(this.#podDisks).flatMap((disk) => (disk.tag === "device" ? [disk.paths[host]] : []));
    [...owned, ...devices].forEach((path) => {
      chownSync(path, QEMU_USER, QEMU_USER);
    });
    const toPod = (argument: string): string =>
      Object.entries(this.#podDisks).reduce((text, [id, disk]) => placeInPod(text, id, disk, host), argument);
    const qemuArgs = listGuestArguments(spec).map((argument) => nameAsLibvirt(toPod(argument), host));
    const unhooked = ordinary && {
      program: [qemuBinary, ...qemuArgs, ...ordinary],
      environment: { TWINRUN_GUEST: "" },
    };
    const pod = new LauncherPod({
      environment,
      ...unhooked,
      guest: this.guest.name,
      node: nodeName(host),
      shape,
      root: join(this.lab.diskDirectory(host), `pod-${this.shapes.length}`),
      kubelet: {
        namespace,
        name: `virt-launcher-${this.guest.name}-${this.shapes.length}`,
        logsDirectory: this.#logsDirectoryOf(host),
      },
      system: this.#system,
      qemuArgs,
      prepare: spec.disks.flatMap(({ id, path }) => prepareDisk(id, path, this.#podDisks[id])).join("\n"),
      mounts: [
        spec.serialLog,
        ...new Set(images.map((path) => (this.#mountsVolumes ? dirname(path) : path))),
        dirname(spec.image.kernel),
      ],
      prefix: ["ip", "netns", "exec", netns],
    });
    pod.process.once("exit", () => {
      writeFileSync(join(this.lab.logDirectory, `pod-${host}.log`), pod.output, { flag: "a" });
    });
    return pod;
  }

  #supervise(host: HostName, name: string, program: readonly string[]): Supervised {
    const logPath = join(this.lab.logDirectory, `${name}.log`);
    const mount = 'mount -t overlay overlay -o "lowerdir=$0:/etc" /etc && exec "$@"';
    const overlay = this.#etcOverlay === undefined ? [] : ["unshare", "--mount", "sh", "-c", mount, this.#etcOverlay];
    const command = withControlGroups([...overlay, process.execPath, ...program]);
    return new Supervised({ lab: this.lab, host, logPath, command, environment: { TWINRUN_FAIL_POINTS: "1" } });
  }

  #createAgent(host: PairHost): Supervised {
    const config = {
      node: nodeName(host),
      runDirectory: this.lab.runDirectory(host),
      stateDirectory: join(this.lab.diskDirectory(host), "state"),
      assignments: "kubernetes",
      kubernetes: { namespace, kubeconfig: this.plane.kubeconfigPath },
      quorum: [{ host: addressOf("q", "management"), port: quorumPort }],
      tls: this.#tls[host],
      cacheDirectory: chooseEngineCache(this.lab.diskDirectory(host)),
      podLogsDirectory: this.#logsDirectoryOf(host),
    };
    const path = join(this.lab.diskDirectory(host), "agent.json");
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, JSON.stringify(config, undefined, 2));
    return this.#supervise(host, `agent-${host}`, [main("agent"), "--config", path]);
  }

  /** The kubelet's pod log directory. */
  #logsDirectoryOf(host: PairHost): string {
    return join(this.lab.diskDirectory(host), "pod-logs");
  }

  get #apiProxyPath(): string {
    return join(this.lab.diskDirectory("q"), "api.sock");
  }

  /** Listens on the host's loopback, at the kubeconfig's API server address. */
  #createRelay(host: PairHost): Supervised {
    const script = `const net = require("node:net");
      net.createServer((near) => {
        const far = net.connect(${JSON.stringify(this.#apiProxyPath)});
        for (const [one, other] of [[near, far], [far, near]]) {
          one.pipe(other);
          one.on("error", () => other.destroy()).on("close", () => other.destroy());
        }
      }).listen(${new URL(this.plane.url).port}, "127.0.0.1");`;
    return this.#supervise(host, `relay-${host}`, ["-e", script]);
  }

  #startApiProxy(): Promise<void> {
    rmSync(this.#apiProxyPath, { force: true });
    const { hostname: host, port } = new URL(this.plane.url);
    this.#apiProxy = createServer((near) => {
      const far = connect({ host, port: Number(port) });
      for (const [one, other] of [
        [near, far],
        [far, near],
      ] as const) {
        this.#sockets.add(one);
        one.pipe(other);
        one.on("error", () => other.destroy());
        one.on("close", () => {
          this.#sockets.delete(one);
          other.destroy();
        });
      }
    });
    return new Promise((resolve) => this.#apiProxy?.listen(this.#apiProxyPath, resolve));
  }

  async #expect(method: string, path: string, body?: unknown): Promise<void> {
    const { status, body: responseBody } = await this.plane.admin.send(
      method,
      path,
      body === undefined ? {} : { body },
    );
    if (status >= 300) {
      throw new Error(`${method} ${path}: ${status} ${JSON.stringify(responseBody)}`);
    }
  }
}

/** KubeVirt's path of a containerDisk's writable overlay. */
export const overlayPathOf = (id: string): string => `/var/run/kubevirt-ephemeral-disks/disk-data/${id}/disk.qcow2`;

function prepareDisk(id: string, path: string, disk: PodDisk | undefined): readonly string[] {
  const overlay = overlayPathOf(id);
  return disk?.tag === "overlay"
    ? [`mkdir -p ${dirname(overlay)}`, `qemu-img create -q -f qcow2 -b ${path} -F raw ${overlay}`]
    : [];
}

/** Rewrites a raw file's QEMU argument for the disk's backing in the pod. */
function placeInPod(argument: string, id: string, disk: PodDisk, host: PairHost): string {
  const place = (driver: string, format: string, path: string): string =>
    argument
      .replace(new RegExp(`^driver=file,(node-name=${id}-file),filename=[^,]+`), `driver=${driver},$1,filename=${path}`)
      .replace(new RegExp(`^driver=raw,(node-name=${id}),`), `driver=${format},$1,`);
  switch (disk.tag) {
    case "overlay":
      return place("file", "qcow2", overlayPathOf(id));
    case "device":
      return place("host_device", "raw", disk.paths[host]);
    case "settings":
      return argument;
  }
}

/** Names devices as in the hook's VMIs, and numbers block nodes as libvirt does, differently on each side. */
function nameAsLibvirt(argument: string, host: PairHost): string {
  const number = (disk: string): number => (host === "a" ? 1 + Number(disk) : 9 - Number(disk));
  return argument
    .replace(/disk(\d)-device/, (_, disk: string) => `ua-disk${disk}`)
    .replace(
      /((?:node-name|file)=)disk(\d)-file/,
      (_, key: string, disk: string) => `${key}libvirt-${number(disk)}-storage`,
    )
    .replace(
      /((?:node-name|drive)=)disk(\d)(?=,)/,
      (_, key: string, disk: string) => `${key}libvirt-${number(disk)}-format`,
    );
}

/** Creates the certificates and configuration without starting anything. */
export async function createPodCluster(
  lab: Lab,
  plane: PodPlane,
  guest: PlacedGuest,
  options: PodClusterOptions = {},
): Promise<PodCluster> {
  return new PodCluster({ ...options, lab, plane, guest, tls: await issueCertificates(lab) });
}
