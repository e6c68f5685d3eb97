/** ProtectedVMs of the lab's guests, as a user writes them. */
import { ALLOW_RESTART_ANNOTATION } from "../../src/api/requests.ts";
import type { KubeObject } from "../../src/platform/kube/kube-object.ts";
import { defaultDiskBytes, defaultOptions, type GuestKind, kernelOptions } from "../lab/guests.ts";
import { containerDiskImage, kernelImageOf, kernelPaths } from "../lab/kubernetes/kubevirt/launcher-image.ts";
import { tenantNamespace } from "./platform.ts";

export type ManifestOptions = {
  readonly name: string;
  readonly kind: GuestKind;
  /** In the guests' network. */
  readonly address: string;
  readonly placement: object;
  /** The time that KubeVirt gives the guest to shut down before it kills QEMU. */
  readonly graceSeconds?: number;
  /** `pod`: a containerDisk in place of a volume, with cloud-init and an emptyDisk beside it. */
  readonly disks?: "volume" | "pod";
  /** The volume mode of the PVC. */
  readonly volumeMode?: "Filesystem" | "Block";
  readonly storageClassName?: string;
  readonly detectionTimeoutMs?: number;
  readonly mode?: "FaultTolerant" | "HighAvailability";
  /** Prints kernel boot messages on the serial console. By default it is silent until the guest's services are up. */
  readonly isVerbose?: boolean;
  /** By default a component is isolated only after many faults, because tests inject them on purpose. */
  readonly hasDefaultIsolation?: true;
  readonly group?: string;
  readonly order?: number;
  /** An extra kernel argument that selects the small guest's role. Its init.sh lists the roles. */
  readonly role?: string;
  /** The default depends on the kind of guest. */
  readonly memoryMiB?: number;
  readonly diskBytes?: number;
  /** UEFI needs 256 MiB of memory. */
  readonly firmware?: "BIOS" | "UEFI";
  /** `domain.cpu` */
  readonly cpu?: object;
  /** `spec.monitoring` */
  readonly monitoring?: object;
};

/** The volumes used in most KubeVirt examples. */
const podVolumes = [
  { name: "disk", containerDisk: { image: containerDiskImage } },
  { name: "scratch", emptyDisk: { capacity: "64Mi" } },
  { name: "settings", cloudInitNoCloud: { userData: "#cloud-config\n" } },
];

export function buildProtectedGuest(options: ManifestOptions): KubeObject {
  const monitoring = options.monitoring === undefined ? {} : { monitoring: options.monitoring };
  return buildProtectedVm(options, { ...monitoring, virtualMachineTemplate: { spec: buildMachineSpec(options) } });
}

function buildProtectedVm(
  {
    name,
    placement,
    mode = "FaultTolerant",
    detectionTimeoutMs,
    hasDefaultIsolation,
    group,
    order = 0,
    storageClassName = DEFAULT_CLASS,
  }: ProtectionOptions,
  source: object,
  extraMetadata: { readonly annotations?: Readonly<Record<string, string>> } = {},
): KubeObject {
  const storage = { first: { storageClassName }, second: { storageClassName } };
  const failover = {
    ...(hasDefaultIsolation === true ? {} : { isolateAfterFaults: 16 }),
    ...(detectionTimeoutMs === undefined ? {} : { detectionTimeoutMs }),
    ...(group === undefined ? {} : { group }),
  };
  return {
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "ProtectedVM",
    metadata: { name, namespace: tenantNamespace, ...extraMetadata },
    spec: { mode, placement, storage, failover, start: { order }, ...source },
  } as KubeObject;
}

export type ProtectionOptions = Pick<
  ManifestOptions,
  "name" | "placement" | "mode" | "detectionTimeoutMs" | "hasDefaultIsolation" | "group" | "order" | "storageClassName"
>;

/** Builds a ProtectedVM that adopts an existing VirtualMachine and allows a restart. */
export function buildProtection(options: ProtectionOptions): KubeObject {
  const { name } = options;
  return buildProtectedVm(
    options,
    { virtualMachineRef: { name } },
    { annotations: { [ALLOW_RESTART_ANNOTATION]: "true" } },
  );
}

/** Builds a ProtectedVM that adopts a running VirtualMachine without a restart. `more` has extra spec fields. */
export function buildLiveProtection(options: ProtectionOptions, more: object = {}): KubeObject {
  return buildProtectedVm(options, { virtualMachineRef: { name: options.name }, ...more });
}

/** The same guest without Twinrun. */
export function buildMachine(options: Omit<ManifestOptions, "placement">): KubeObject {
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name: options.name, namespace: tenantNamespace },
    spec: { runStrategy: "Always", ...buildMachineSpec(options) },
  } as KubeObject;
}

const DEFAULT_CLASS = "lab-local";

/** Under QEMU 10's emulation a CPU can hang while another configures PCI devices, so init.sh starts the others afterwards. */
const busyboxOptions = "rdinit=/init maxcpus=1";

function formatKernelArguments({ kind, address, isVerbose = false, role }: Omit<ManifestOptions, "placement">): string {
  const root = kind === "debian" ? "root=/dev/vda rw fsck.mode=skip net.ifnames=1" : busyboxOptions;
  const more = role === undefined ? "" : ` ${role}`;
  return `console=ttyS0 ${isVerbose ? "" : "quiet "}${kernelOptions} ${root} twinrun.ip=${address}/24${more}`;
}

function buildMachineSpec(options: Omit<ManifestOptions, "placement">): object {
  const { name, kind, graceSeconds = 0, disks = "volume", volumeMode, storageClassName = DEFAULT_CLASS } = options;
  const volumes = disks === "pod" ? podVolumes : [{ name: "disk", dataVolume: { name: `${name}-disk` } }];
  const source = kind === "debian" ? { http: { url: "lab://debian" } } : { blank: {} };
  const request = { requests: { storage: String(options.diskBytes ?? defaultDiskBytes[kind]) } };
  return {
    dataVolumeTemplates: [
      {
        metadata: { name: `${name}-disk` },
        spec: { source, storage: { storageClassName, volumeMode, resources: request } },
      },
    ].slice(disks === "pod" ? 1 : 0),
    template: {
      spec: {
        terminationGracePeriodSeconds: graceSeconds,
        networks: [{ name: "lan", multus: { networkName: "lan" } }],
        volumes,
        domain: {
          ...(options.cpu === undefined ? {} : { cpu: options.cpu }),
          memory: { guest: `${options.memoryMiB ?? defaultOptions[kind].memoryMiB}Mi` },
          firmware: {
            ...(options.firmware === "UEFI" ? { bootloader: { efi: { secureBoot: false } } } : {}),
            kernelBoot: {
              container: { image: kernelImageOf(kind), ...kernelPaths },
              kernelArgs: formatKernelArguments(options),
            },
          },
          devices: {
            disks: volumes.map((volume) => ({ name: volume.name, disk: { bus: "virtio" } })),
            interfaces: [{ name: "lan", bridge: {} }],
            rng: {},
          },
        },
      },
    },
  };
}
