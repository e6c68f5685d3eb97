/**
 * Combined KubeVirt and CDI controller, which reconciles all objects on every change.
 *
 * The lab has few VMs, so a full pass is cheap, and the next pass retries any failure. The decisions are in
 * vmi-status.ts, launcher-pod.ts, vm-plan.ts and data-volumes.ts.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { hasKubeCode } from "../../../../src/platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../../../src/platform/kube/reflector.ts";
import type { Claim, DataVolume } from "./data-volumes.ts";
import { DataVolumeReconciler } from "./data-volume-reconciler.ts";
import type { LauncherImage } from "./launcher-image.ts";
import type { LauncherCommand } from "./launcher-link.ts";
import { type LabNodeObject, NodeReconciler } from "./node-reconciler.ts";
import { type KubevirtObject, type Release, ReleaseReconciler } from "./release-reconciler.ts";
import type { Vm } from "./vm-plan.ts";
import { VmReconciler } from "./vm-reconciler.ts";
import type { LauncherPod } from "./vmi-status.ts";
import { VmiReconciler } from "./vmi-reconciler.ts";
import type { Vmi } from "./vmi.ts";

export type ControllerOptions = {
  readonly cluster: Cluster;
  readonly images: Readonly<Record<string, string>>;
  readonly launchers: readonly LauncherImage[];
  readonly log: (line: string) => void;
};

/** Watch caches shared by the reconcilers. */
export type Caches = {
  readonly kubevirts: Reflector<KubevirtObject>;
  readonly vmis: Reflector<Vmi & KubeObject>;
  readonly vms: Reflector<Vm & KubeObject>;
  readonly dataVolumes: Reflector<DataVolume & KubeObject>;
  readonly pods: Reflector<LauncherPod & KubeObject>;
  readonly claims: Reflector<Claim & KubeObject>;
  readonly nodes: Reflector<LabNodeObject & KubeObject>;
};

/** Maximum interval between passes, which also renew the node heartbeats. */
const idleMs = 15_000;
const retryMs = 500;
/** Debounces related changes. */
const settleMs = 20;

export class Controller {
  readonly #caches: Caches;
  readonly #reconcilers: readonly { reconcile: () => Promise<void> }[];
  readonly #vmiReconciler: VmiReconciler;
  readonly #options: ControllerOptions;
  readonly #stopping = new AbortController();
  #isRequested = false;
  /** The errors since the last pass that had none. */
  readonly #loggedErrors = new Set<string>();
  #wake = (): void => undefined;
  #running: Promise<void> | undefined;

  constructor(options: ControllerOptions) {
    const { cluster } = options;
    this.#options = options;
    const watch = <T extends KubeObject>(apiVersion: string, kind: string, labelSelector?: string): Reflector<T> =>
      new Reflector<T>({ cluster, kind: kindOf(apiVersion, kind), scope: { labelSelector } });
    this.#caches = {
      kubevirts: watch("kubevirt.io/v1", "KubeVirt"),
      vmis: watch("kubevirt.io/v1", "VirtualMachineInstance"),
      vms: watch("kubevirt.io/v1", "VirtualMachine"),
      dataVolumes: watch("cdi.kubevirt.io/v1beta1", "DataVolume"),
      pods: watch("v1", "Pod", "kubevirt.io=virt-launcher"),
      claims: watch("v1", "PersistentVolumeClaim"),
      nodes: watch("v1", "Node"),
    };
    const request = (): void => {
      this.#request();
    };
    const releases = new ReleaseReconciler(cluster, this.#caches, options.launchers);
    const readRelease = (): Release => releases.current;
    this.#vmiReconciler = new VmiReconciler({ ...options, readRelease, caches: this.#caches, onChange: request });
    this.#reconcilers = [
      releases,
      new NodeReconciler(cluster, this.#caches, readRelease),
      new DataVolumeReconciler(cluster, this.#caches),
      new VmReconciler(cluster, this.#caches),
      this.#vmiReconciler,
    ];
    for (const reflector of Object.values(this.#caches)) {
      reflector.onChange(request);
    }
  }

  async start(): Promise<void> {
    for (const reflector of Object.values(this.#caches)) {
      reflector.start();
      await reflector.synced();
    }
    this.#running = this.#run();
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#request();
    await this.#running;
    this.#vmiReconciler.stop();
    await Promise.all(Object.values(this.#caches).map((reflector) => reflector.stop()));
  }

  findVmi(key: string): Vmi | undefined {
    return this.#caches.vmis.get(key);
  }

  findPod(key: string): LauncherPod | undefined {
    return this.#caches.pods.get(key);
  }

  findPodOf(vmi: Vmi): LauncherPod | undefined {
    return this.#vmiReconciler.findPod(vmi);
  }

  /** Forwards a subresource command to the VMI's launcher. */
  async send(vmi: Vmi, command: LauncherCommand): Promise<void> {
    await this.#vmiReconciler.send(vmi, command);
  }

  #request(): void {
    this.#isRequested = true;
    this.#wake();
  }

  async #run(): Promise<void> {
    while (!this.#stopping.signal.aborted) {
      this.#isRequested = false;
      const errors: unknown[] = [];
      for (const reconciler of this.#reconcilers) {
        await reconciler.reconcile().catch((cause: unknown) => errors.push(cause));
      }
      errors.forEach((cause) => {
        this.#onError(cause);
      });
      if (errors.length === 0) {
        this.#loggedErrors.clear();
      }
      await this.#waitForRequest();
      await sleep(settleMs);
    }
  }

  #waitForRequest(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, this.#isRequested ? 0 : idleMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /** Logs new errors other than races with another writer, and schedules a retry. */
  #onError(cause: unknown): void {
    if (this.#stopping.signal.aborted) {
      return;
    }
    const line = `lab KubeVirt: ${cause instanceof Error ? cause.message : String(cause)}`;
    if (!hasKubeCode(cause, "Conflict", "NotFound", "AlreadyExists") && !this.#loggedErrors.has(line)) {
      this.#loggedErrors.add(line);
      this.#options.log(line);
    }
    setTimeout(() => {
      this.#request();
    }, retryMs);
  }
}
