/** An unprotected VirtualMachine with a small guest, and its owner's operations on it. */
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { kindOf, type KubeObject, type ObjectRef } from "../../src/platform/kube/kube-object.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObjects, readText } from "../../src/lib/json-merge.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import { defaultDiskBytes } from "../lab/guests.ts";
import type { Vmi } from "../lab/kubernetes/kubevirt/vmi.ts";
import { buildLiveProtection, buildMachine, type ManifestOptions } from "./guest-manifests.ts";
import { kubectl } from "./kubectl.ts";
import { NodeProcess } from "./node-processes.ts";
import { type Platform, tenantNamespace } from "./platform.ts";
import { waitUntil } from "./wait-until.ts";
import { removeConfirmed } from "../../src/ui/console/confirmed-deletion.ts";

export type MachineOptions = Pick<ManifestOptions, "name" | "address" | "memoryMiB" | "firmware">;

type Machine = KubeObject & { readonly spec: Json };
type InstanceName = { readonly namespace: string; readonly name: string };

const kinds = {
  protectedVm: kindOf("twinrun.dev/v1alpha1", "ProtectedVM"),
  vm: kindOf("kubevirt.io/v1", "VirtualMachine"),
  vmi: kindOf("kubevirt.io/v1", "VirtualMachineInstance"),
  pod: kindOf("v1", "Pod"),
};
/** Long enough that a stall of a busy host is not detected as a fault. */
export const LONG_DETECTION_MS = 5_000;
const waitTimeoutMs = 300_000;

export class OrdinaryMachine {
  readonly name: string;
  readonly address: string;
  /** The node on which KubeVirt has started it. */
  readonly source: string;
  /** Another node, for the second side. */
  readonly target: string;
  /** The instance and the QEMU that it was started with. */
  readonly instance: Vmi;
  readonly qemu: NodeProcess;
  readonly #platform: Platform;

  private constructor(platform: Platform, { name, address }: MachineOptions, instance: Vmi) {
    this.#platform = platform;
    this.name = name;
    this.address = address;
    this.instance = instance;
    this.source = present(instance.status?.nodeName, `the node of ${name}`);
    this.target = present(
      platform.lab.nodeNames.find((node) => node !== this.source),
      "another node",
    );
    this.qemu = present(this.findQemu(this.source), `the QEMU of ${name}`);
  }

  /** Resolves when the guest has booted. */
  static async start(platform: Platform, options: MachineOptions): Promise<OrdinaryMachine> {
    await platform.apply(buildMachine({ ...options, kind: "busybox" }));
    const instance = await waitUntil(`${options.name} runs`, async () => {
      const found = await platform.cluster.read<Vmi & KubeObject>(refOf("vmi", options.name));
      return found?.status?.phase === "Running" && found;
    });
    const machine = new OrdinaryMachine(platform, options, instance);
    await waitUntil(`${options.name} has booted`, async () => (await machine.runInGuest("devices")) !== "");
    return machine;
  }

  /** The QEMU of the machine's own instance, or of its second side. */
  findQemu(node: string): NodeProcess | undefined {
    return NodeProcess.list(this.#platform.lab, node, new RegExp(`^guest=[^,]*_${this.name}[-,]`))[0];
  }

  /** Runs a command of serve-acts.sh in the guest and returns its response. */
  runInGuest(line: string): Promise<string> {
    return queryGuest(this.#platform.lab, this, line, waitTimeoutMs);
  }

  async readSpec(): Promise<Json> {
    return present(await this.#platform.cluster.read<Machine>(refOf("vm", this.name)), this.name).spec;
  }

  async changeSpec(patch: Json): Promise<void> {
    await this.#platform.cluster.patch(refOf("vm", this.name), { spec: patch });
  }

  /** The instance that the VirtualMachine has now. */
  readInstance(): Promise<(Vmi & KubeObject) | undefined> {
    return this.#platform.cluster.read<Vmi & KubeObject>(refOf("vmi", this.name));
  }

  /** Adds a blank disk to the template, as `virtctl addvolume` does; resolves when the guest has it as vdb. */
  async plugDisk(name: string): Promise<void> {
    const claim = `${this.name}-${name}`;
    const storage = { resources: { requests: { storage: String(defaultDiskBytes.busybox) } } };
    await this.#platform.apply({
      apiVersion: "cdi.kubevirt.io/v1beta1",
      kind: "DataVolume",
      metadata: { name: claim, namespace: tenantNamespace },
      spec: { source: { blank: {} }, storage },
    } as KubeObject);
    const spec = await this.readSpec();
    const volume = { name, dataVolume: { name: claim, hotpluggable: true } };
    const volumes = [...readObjects(spec, "template", "spec", "volumes"), volume];
    const disk = { name, disk: { bus: "virtio" } };
    const disks = [...readObjects(spec, "template", "spec", "domain", "devices", "disks"), disk];
    await this.changeSpec({ template: { spec: { volumes, domain: { devices: { disks } } } } });
    await waitUntil("the guest has the new disk", async () => (await this.runInGuest("devices")).includes("vdb"));
  }

  /** Applies a ProtectedVM that allows no restart; `more` has further fields of its spec. */
  async protect(more: object = {}): Promise<void> {
    const placement = { nodes: [this.source, this.target] };
    const options = { name: this.name, placement, detectionTimeoutMs: LONG_DETECTION_MS };
    await this.#platform.apply(buildLiveProtection(options, more));
  }

  waitUntilProtected(): Promise<ProtectedVm> {
    return this.#platform.waitUntilReady(this.name, waitTimeoutMs);
  }

  /** Deletes the ProtectedVM, if there is one, and resolves when it is gone. */
  async unprotect(): Promise<void> {
    await this.#removeAndWait("protectedVm");
  }

  /** Resolves when nothing of the machine runs any more. */
  async remove(): Promise<void> {
    await this.unprotect();
    await this.#removeAndWait("vm");
    await waitUntil(`the instance ${this.name} is gone`, async () => (await this.readInstance()) === undefined);
  }

  async #removeAndWait(kind: "protectedVm" | "vm"): Promise<void> {
    const { cluster } = this.#platform;
    const ref = refOf(kind, this.name);
    if ((await cluster.read(ref)) !== undefined) {
      await removeConfirmed(cluster, ref);
    }
    await waitUntil(`the ${ref.kind.kind} ${this.name} is gone`, async () => (await cluster.read(ref)) === undefined);
  }

  /** Lists a migration's leftovers in the VMI's QEMU: jobs, block nodes and enabled capabilities. */
  async listLeftovers(): Promise<string[]> {
    const commands = ["query-block-jobs", "query-named-block-nodes", "query-migrate-capabilities"];
    const line = commands.map((execute) => `qemu-monitor-command ${tenantNamespace}_${this.name} ${execute}`);
    const output = await runVirsh(this.#platform, this.instance.metadata, line.join("; "));
    const responses = output
      .trim()
      .split(/\n+/)
      .map((response) => JSON.parse(response) as Json);
    const [jobs = [], nodes = [], capabilities = []] = responses.map((response) => readObjects(response, "return"));
    const enabled = capabilities.filter(({ state }) => state === true).map((each) => readText(each, "capability"));
    return [
      ...jobs.map((job) => readText(job, "device") ?? "a job"),
      ...nodes.map((node) => readText(node, "node-name") ?? "").filter((name) => name.startsWith("tw-")),
      ...["pause-before-switchover", "return-path", "switchover-ack"].filter((name) => enabled.includes(name)),
    ];
  }
}

const refOf = (kind: keyof typeof kinds, name: string): ObjectRef => ({
  kind: kinds[kind],
  namespace: tenantNamespace,
  name,
});

export type Launcher = KubeObject & { readonly status?: { readonly phase?: string; readonly podIP?: string } };

/** The pod of an instance, while it runs. */
export async function findLauncherPod(
  { cluster }: Platform,
  { namespace, name }: InstanceName,
): Promise<Launcher | undefined> {
  const { items } = await cluster.list<Launcher>(kinds.pod, { namespace, labelSelector: `vmi.kubevirt.io/id=${name}` });
  return items.find(({ status }) => status?.phase === "Running");
}

/** Runs a command in a VMI's pod. Returns its output, or rejects with its error output. */
export async function runInLauncher(
  platform: Platform,
  instance: InstanceName,
  command: readonly string[],
): Promise<string> {
  const { metadata } = present(await findLauncherPod(platform, instance), `the pod of ${instance.name}`);
  return kubectl(platform, "exec", "-n", instance.namespace, metadata.name, "-c", "compute", "--", ...command);
}

export const libvirtUriOf = (socket = "virtqemud-sock"): string =>
  `qemu+unix:///session?socket=/var/run/libvirt/${socket}`;

export function runVirsh(platform: Platform, instance: InstanceName, ...args: readonly string[]): Promise<string> {
  return runInLauncher(platform, instance, ["virsh", "--quiet", "--connect", libvirtUriOf(), ...args]);
}

/** Queries a VMI's guest agent, through libvirt, for the freeze status of its file systems. */
export async function queryGuestAgent(platform: Platform, instance: InstanceName): Promise<unknown> {
  const domain = `${instance.namespace}_${instance.name}`;
  const request = JSON.stringify({ execute: "guest-fsfreeze-status" });
  return JSON.parse(await runVirsh(platform, instance, "qemu-agent-command", domain, request));
}
