/**
 * Combined KubeVirt and CDI controller, which reconciles all objects on every change.
 *
 * The lab has few VMs, so a full pass is cheap, and the next pass retries any failure. The decisions are in
 * vmi-status.ts, launcher-pod.ts, vm-plan.ts and data-volumes.ts.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type Cluster } from "../../../../src/platform/kube/cluster.ts";
import { hasKubeCode } from "../../../../src/platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../../../src/platform/kube/reflector.ts";
import { type Claim, type DataVolume } from "./data-volumes.ts";
import { DataVolumeTurn } from "./data-volume-turn.ts";
import { type LauncherImage } from "./launcher-image.ts";
import { type LauncherCommand } from "./launcher-link.ts";
import { type LabNodeObject, NodeTurn } from "./node-turn.ts";
import { type Vm } from "./vm-plan.ts";
import { VmTurn } from "./vm-turn.ts";
import { type LauncherPod } from "./vmi-status.ts";
import { VmiTurn } from "./vmi-turn.ts";
import { type Vmi } from "./vmi.ts";

export type ControllerOptions = {
  readonly cluster: Cluster;
  readonly launcherImage: string;
  readonly images: Readonly<Record<string, string>>;
  readonly launcher: LauncherImage;
  readonly say: (line: string) => void;
};

/** Watch caches shared by the reconcilers. */
export type Caches = {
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
  readonly #turns: readonly { take: () => Promise<void> }[];
  readonly #vmiTurn: VmiTurn;
  readonly #options: ControllerOptions;
  readonly #stopping = new AbortController();
  #isWanted = false;
  #said = "";
  #wake = (): void => undefined;
  #running: Promise<void> | undefined;

  constructor(options: ControllerOptions) {
    const { cluster } = options;
    this.#options = options;
    const follow = <T extends KubeObject>(apiVersion: string, kind: string, labelSelector?: string): Reflector<T> =>
      new Reflector<T>({ cluster, kind: kindOf(apiVersion, kind), scope: { labelSelector } });
    this.#caches = {
      vmis: follow("kubevirt.io/v1", "VirtualMachineInstance"),
      vms: follow("kubevirt.io/v1", "VirtualMachine"),
      dataVolumes: follow("cdi.kubevirt.io/v1beta1", "DataVolume"),
      pods: follow("v1", "Pod", "kubevirt.io=virt-launcher"),
      claims: follow("v1", "PersistentVolumeClaim"),
      nodes: follow("v1", "Node"),
    };
    const request = (): void => {
      this.#request();
    };
    const hasSeccomp = options.launcher.profile === "strict";
    this.#vmiTurn = new VmiTurn({ ...options, hasSeccomp, caches: this.#caches, onChange: request });
    this.#turns = [
      new NodeTurn(cluster, this.#caches, options.launcher),
      new DataVolumeTurn(cluster, this.#caches),
      new VmTurn(cluster, this.#caches),
      this.#vmiTurn,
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
    this.#vmiTurn.stop();
    await Promise.all(Object.values(this.#caches).map((reflector) => reflector.stop()));
  }

  findVmi(key: string): Vmi | undefined {
    return this.#caches.vmis.get(key);
  }

  findPod(key: string): LauncherPod | undefined {
    return this.#caches.pods.get(key);
  }

  findPodOf(vmi: Vmi): LauncherPod | undefined {
    return this.#vmiTurn.findPod(vmi);
  }

  /** Forwards a subresource command to the VMI's launcher. */
  async send(vmi: Vmi, command: LauncherCommand): Promise<void> {
    await this.#vmiTurn.send(vmi, command);
  }

  #request(): void {
    this.#isWanted = true;
    this.#wake();
  }

  async #run(): Promise<void> {
    while (!this.#stopping.signal.aborted) {
      this.#isWanted = false;
      for (const turn of this.#turns) {
        await turn.take().catch((cause: unknown) => {
          this.#tell(cause);
        });
      }
      await this.#waitUntilWanted();
      await sleep(settleMs);
    }
  }

  #waitUntilWanted(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, this.#isWanted ? 0 : idleMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /** Logs new errors other than races with another writer, and schedules a retry. */
  #tell(cause: unknown): void {
    if (this.#stopping.signal.aborted) {
      return;
    }
    const line = `lab KubeVirt: ${cause instanceof Error ? cause.message : String(cause)}`;
    if (!hasKubeCode(cause, "Conflict", "NotFound", "AlreadyExists") && line !== this.#said) {
      this.#said = line;
      this.#options.say(line);
    }
    setTimeout(() => {
      this.#request();
    }, retryMs);
  }
}
