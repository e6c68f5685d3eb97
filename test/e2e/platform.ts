/**
 * End-to-end test platform: the chart installed by Helm on the lab's cluster, with the lab's KubeVirt and a
 * client in the guests' network.
 *
 * Tests use only the user interface: they apply objects and read the results.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { readEtcdImage } from "../../config/release/pins.ts";
import { parseGuestPair } from "../../src/api/guest-pair.ts";
import { parseProtectedVm, type ProtectedVm } from "../../src/api/protected-vm.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, mergeJson } from "../../src/lib/json-merge.ts";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { collectOutput } from "../lab/command-output.ts";
import { provideTwinrunImages } from "../lab/kubernetes/images.ts";
import { type LabKubevirt, startKubevirt } from "../lab/kubernetes/kubevirt/lab-kubevirt.ts";
import {
  type LauncherImage,
  type LauncherProfile,
  provideKernelImage,
  provideLauncherImage,
} from "../lab/kubernetes/kubevirt/launcher-image.ts";
import { type KubernetesLab, type KubernetesLabOptions, startLab } from "../lab/kubernetes/lab.ts";
import { lanBridge, lanIpam } from "../lab/kubernetes/network.ts";
import { provideEtcdImage } from "../lab/kubernetes/program-image.ts";
import { requireProgram } from "../lab/kubernetes/programs.ts";
import type { GuestKind } from "../lab/guests.ts";
import { provideImage } from "../lab/images.ts";
import { RELAX_CONNTRACK } from "../lab/host-firewall.ts";
import { runCommand } from "../lab/hosts.ts";
import type { Release } from "./releases.ts";
import type { SharedCluster, SharedOptions } from "./shared-cluster.ts";
import { waitUntil } from "./wait-until.ts";

export type PlatformOptions = {
  /** Default: three nodes, and a control plane on a host of its own. */
  readonly topology?: Pick<KubernetesLabOptions, "nodes" | "controlPlaneNode" | "joinedNodes">;
  /** The kinds of guests whose kernels and disks are provided. */
  readonly kinds: readonly GuestKind[];
  /** Disk images by their names, which volumes can be filled from; see kubevirt/data-volumes.ts. */
  readonly webImages?: Readonly<Record<string, string>>;
  /** docker-archives with the images of Twinrun; the lab's own when left out. */
  readonly images?: readonly string[];
  /** Chart values. Without them the quorum uses the chart's etcd, which needs three nodes. */
  readonly values?: Json;
  /** Installs the chart on a cluster with KubeVirt, instead of `helm install` with `values`. */
  readonly installChart?: (platform: Platform) => Promise<void>;
  /** Other releases whose images the nodes get; the first of them is installed instead of the present one. */
  readonly releases?: readonly Release[];
  /** Default: strict. */
  readonly launcherProfile?: LauncherProfile;
  /** The nodes also get the launcher with QEMU 7.2; see {@link Platform.setKubevirtRelease}. */
  readonly hasOlderLauncher?: true;
  /** The API groups whose requests the API server records. */
  readonly auditedGroups?: readonly string[];
  readonly log: (line: string) => void;
};

export const systemNamespace = "twinrun";
/** Not the chart's default, as on OpenShift and Harvester. */
export const kubevirtNamespace = "virtualization";
export const tenantNamespace = "shop";
/** The NetworkAttachmentDefinition that gives a pod an address in the guests' network. Guests use `lan`, which gives none. */
export const podAttachment = "lan-pods";
export const chart = join(import.meta.dirname, "../../charts/twinrun");
const pollMs = 100;

/** The default etcd of 0.5.0 does not start, so whoever has a quorum with it has chosen an older image. */
const OLDER_ETCD_TAG = "3.5.37-0";
export const olderEtcdImage = readEtcdImage().replace(/[^:]+$/, OLDER_ETCD_TAG);
const olderEtcdValues = { quorum: { etcd: { image: { tag: OLDER_ETCD_TAG } } } };

/** Set by config/tools/environment.mjs, so only in a test file. */
const { sharedCluster } = globalThis as { readonly sharedCluster?: SharedCluster };

/**
 * Like {@link startPlatform} with the busybox guest, but `stop` leaves the cluster running for the next test file, unless this one
 * fails. The file may leave VMs, volumes, node labels and powered-off nodes behind.
 * It has to restore links and Twinrun's own objects.
 */
export async function sharePlatform(options: SharedOptions): Promise<Platform> {
  const lab = await present(sharedCluster, "Jest's test environment").acquire(options);
  return new Platform(lab, () => Promise.resolve());
}

/** Starts a new cluster. Resolves when everything of Twinrun is ready. */
export async function startPlatform(options: PlatformOptions): Promise<Platform> {
  await sharedCluster?.stop(); // Even an idle cluster takes CPU time.
  const { kinds, releases = [], auditedGroups, log } = options;
  const launchers = await provideLaunchers(options);
  const own = options.images ?? (await provideTwinrunImages(log));
  const images = [...launchers.map(({ archive }) => archive), ...own, ...releases.flatMap((each) => each.images)];
  if (releases.length > 0 && options.installChart === undefined) {
    images.push(await provideEtcdImage(log, olderEtcdImage));
  }
  const disks: Record<string, string> = { ...options.webImages };
  for (const kind of kinds) {
    images.push(await provideKernelImage(kind, log));
    const { rootDisk } = await provideImage(kind, log);
    if (rootDisk !== undefined) {
      disks[kind] = rootDisk;
    }
  }
  const lab = await startLab({
    ...options.topology,
    images,
    auditedGroups,
    log,
  });
  let kubevirt: LabKubevirt | undefined;
  const platform = new Platform(lab, async () => {
    await kubevirt?.stop();
    await lab.stop();
  });
  try {
    // 0.5.0 leaves this to the administrator if it has retained earlier defaults.
    for (const node of releases.length === 0 ? [] : lab.nodeNames) {
      runCommand(["ip", "netns", "exec", lab.network.addressingOf(node).namespace, "sh", "-c", RELAX_CONNTRACK]);
    }
    kubevirt = await startKubevirt({
      plane: lab.plane,
      launchers,
      // The benchmarks compare with releases that know KubeVirt's controller only by the chart's value.
      namespace: releases.length === 0 ? kubevirtNamespace : "kubevirt",
      address: lab.network.machineAddress,
      images: disks,
      featureGates: ["Sidecar"],
      log,
    });
    await platform.install(options);
    return platform;
  } catch (cause) {
    await platform.stop();
    throw cause;
  }
}

async function provideLaunchers({ log, launcherProfile, hasOlderLauncher }: PlatformOptions): Promise<LauncherImage[]> {
  const current = await provideLauncherImage(log, launcherProfile);
  return hasOlderLauncher === true ? [current, await provideLauncherImage(log, launcherProfile, "7.2")] : [current];
}

/** Twinrun on a cluster, as the API server shows it. */
export class Installation {
  readonly cluster: Cluster;
  readonly kubeconfigPath: string;

  constructor(kubeconfigPath: string) {
    this.kubeconfigPath = kubeconfigPath;
    this.cluster = Cluster.fromKubeconfig(kubeconfigPath);
  }

  /** Installs the chart, or upgrades it, and waits for everything of Twinrun. */
  async installChart(values: object, log: (line: string) => void, from = chart): Promise<void> {
    await this.helm(["upgrade", "--install", "twinrun", from, "--create-namespace"], values);
    await this.waitForPods(log);
  }

  /** Runs Helm in the system namespace, with values where the command takes any; throws its error output on failure. */
  async helm(command: readonly string[], values?: object): Promise<string> {
    const program = requireProgram("helm");
    const directory = mkdtempSync(join(tmpdir(), "twinrun-helm-"));
    try {
      const path = join(directory, "values.json");
      writeFileSync(path, JSON.stringify(values ?? {}));
      const targetFlags = ["--kubeconfig", this.kubeconfigPath, "--namespace", systemNamespace];
      const args = [...command, ...targetFlags, ...(values === undefined ? [] : ["--values", path])];
      return await collectOutput(
        spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] }),
        ["helm", ...args],
        "here",
      );
    } finally {
      rmSync(directory, { recursive: true });
    }
  }

  apply(object: KubeObject): Promise<KubeObject> {
    return this.cluster.apply(object, "e2e");
  }

  async readProtectedVm(name: string): Promise<ProtectedVm | undefined> {
    const ref = { kind: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"), namespace: tenantNamespace, name };
    const object = await this.cluster.read(ref);
    return object === undefined ? undefined : parseProtectedVm(object, `ProtectedVM ${name}`);
  }

  /** Waits until the object meets the condition. The error shows its last status. */
  async waitForProtectedVm(
    name: string,
    condition: (vm: ProtectedVm) => boolean,
    timeoutMs = 180_000,
  ): Promise<ProtectedVm> {
    const deadlineMs = Date.now() + timeoutMs;
    for (;;) {
      // Retry while the API server is unavailable.
      const vm = await this.readProtectedVm(name).catch(() => undefined);
      const guest = vm?.status?.guest ?? "";
      if (vm !== undefined && condition(vm) && (!isReady(vm) || (await this.#isProtected(guest).catch(() => false)))) {
        return vm;
      }
      if (Date.now() > deadlineMs) {
        throw new Error(
          `ProtectedVM ${name} has not reached the expected state after ${timeoutMs} ms: ${JSON.stringify(vm?.status)}`,
        );
      }
      await sleep(pollMs);
    }
  }

  /**
   * Waits until the VM is Ready and the primary's agent confirms it. The status alone can be stale, because the leading
   * operator may have died with a node, and a new leader takes time.
   */
  waitUntilReady(name: string, timeoutMs?: number): Promise<ProtectedVm> {
    return this.waitForProtectedVm(name, isReady, timeoutMs);
  }

  /** Checks that the primary's agent reports the guest as protected. */
  async #isProtected(guest: string): Promise<boolean> {
    const ref = { kind: kindOf("twinrun.dev/v1alpha1", "GuestPair"), namespace: systemNamespace, name: guest };
    const object = await this.cluster.read(ref);
    const sides = object === undefined ? [] : (parseGuestPair(object, `GuestPair ${guest}`).status?.sides ?? []);
    const latest = sides.toSorted((one, other) => one.term - other.term).at(-1)?.term;
    return sides.some(({ role, state, term }) => role === "primary" && state === "protected" && term === latest);
  }

  async waitForPods(log: (line: string) => void): Promise<void> {
    const deadlineMs = Date.now() + 240_000;
    const pods = kindOf("v1", "Pod");
    for (;;) {
      const { items } = await this.cluster.list<Pod>(pods, { namespace: systemNamespace });
      const waiting = items.filter(({ status }) => !hasCondition(status?.conditions, "Ready"));
      if (items.length > 4 && waiting.length === 0) {
        log(`Twinrun runs: ${items.map(({ metadata }) => metadata.name).join(", ")}`);
        return;
      }
      if (Date.now() > deadlineMs) {
        throw new Error(`not ready: ${JSON.stringify(waiting.map(({ metadata, status }) => [metadata.name, status]))}`);
      }
      await sleep(500);
    }
  }
}

/** The installation on the lab, created by {@link startPlatform} or {@link sharePlatform}. */
export class Platform extends Installation {
  readonly lab: KubernetesLab;
  readonly #release: () => Promise<void>;

  constructor(lab: KubernetesLab, release: () => Promise<void>) {
    super(lab.kubeconfigPath);
    this.lab = lab;
    this.#release = release;
  }

  async stop(): Promise<void> {
    this.cluster.close();
    await this.#release();
  }

  /** Upgrades or downgrades KubeVirt to a tag of `launcherTagOf`. Resolves when new pods get that launcher. */
  async setKubevirtRelease(imageTag: string): Promise<void> {
    type Kubevirt = KubeObject & { readonly status?: { readonly observedKubeVirtVersion?: string } };
    const ref = { kind: kindOf("kubevirt.io/v1", "KubeVirt"), namespace: kubevirtNamespace, name: "kubevirt" };
    await this.cluster.patch(ref, { spec: { imageTag } });
    await waitUntil(
      `KubeVirt is ${imageTag}`,
      async () => (await this.cluster.read<Kubevirt>(ref))?.status?.observedKubeVirtVersion === imageTag,
    );
  }

  /** Sets Multus's `namespaceIsolation` for pods that start from now on. */
  async setNamespaceIsolation(namespaceIsolation: boolean): Promise<void> {
    await this.apply({
      apiVersion: "v1",
      kind: "ConfigMap",
      metadata: { name: "multus-daemon-config", namespace: "kube-system" },
      data: { "daemon-config.json": JSON.stringify({ namespaceIsolation }) },
    } as KubeObject);
  }

  /** Called when the platform starts, and again for an upgrade. */
  async install({ values = {}, installChart, log, releases: [first] = [] }: PlatformOptions): Promise<void> {
    await this.apply({ apiVersion: "v1", kind: "Namespace", metadata: { name: tenantNamespace } });
    // A replica in the shared namespace of 0.5.0 names the tenant's network from there.
    await this.setNamespaceIsolation(first === undefined);
    await this.apply(buildAttachment("lan"));
    await this.apply(buildAttachment(podAttachment, lanIpam));
    log("helm install twinrun");
    const allValues = first === undefined ? values : mergeJson(olderEtcdValues, values);
    await (installChart?.(this) ?? this.installChart(allValues, log, first?.chart));
  }
}

function buildAttachment(name: string, ipam?: object): KubeObject {
  return {
    apiVersion: "k8s.cni.cncf.io/v1",
    kind: "NetworkAttachmentDefinition",
    metadata: { name, namespace: tenantNamespace },
    spec: { config: JSON.stringify({ cniVersion: "0.3.1", type: "bridge", bridge: lanBridge, ipam }) },
  } as KubeObject;
}

type Condition = { readonly type: string; readonly status: string };
type Pod = KubeObject & { readonly status?: { readonly conditions?: readonly Condition[] } };

const hasCondition = (conditions: readonly Condition[] | undefined, type: string): boolean =>
  conditions?.some((each) => each.type === type && each.status === "True") === true;

export const isReady = ({ metadata, status }: ProtectedVm): boolean =>
  status?.observedGeneration === metadata.generation && hasCondition(status?.conditions, "Ready");
