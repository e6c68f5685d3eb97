/** ProtectedVMs of the lab's guests, as a user writes them. */
import { ALLOW_RESTART_ANNOTATION } from "../../src/api/requests.ts";
import { type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { defaultDiskBytes, defaultOptions, type GuestKind, kernelOptions } from "../lab/guests.ts";
import { containerDiskImage, kernelImageOf, kernelPaths } from "../lab/kubernetes/kubevirt/launcher-image.ts";
import { tenantNamespace } from "./platform.ts";

export type ManifestWish = {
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
  readonly detectionTimeoutMs?: number;
  readonly mode?: "FaultTolerant" | "HighAvailability";
  /** Prints kernel boot messages on the serial console. By default it is silent until the guest's services are up. */
  readonly isVerbose?: boolean;
  readonly group?: string;
  readonly order?: number;
  /** An extra kernel argument that selects the small guest's role. Its init.sh lists the roles. */
  readonly role?: string;
  /** The default depends on the kind of guest. */
  readonly memoryMiB?: number;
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

export function buildProtectedGuest(wish: ManifestWish): KubeObject {
  const monitoring = wish.monitoring === undefined ? {} : { monitoring: wish.monitoring };
  return buildProtectedVm(wish, { ...monitoring, virtualMachineTemplate: { spec: buildMachineSpec(wish) } });
}

function buildProtectedVm(
  { name, placement, mode = "FaultTolerant", detectionTimeoutMs, group, order = 0 }: ProtectionWish,
  source: object,
  marks: { readonly annotations?: Readonly<Record<string, string>> } = {},
): KubeObject {
  // Tests inject many faults on purpose.
  const failover = {
    isolateAfterFaults: 16,
    ...(detectionTimeoutMs === undefined ? {} : { detectionTimeoutMs }),
    ...(group === undefined ? {} : { group }),
  };
  return {
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "ProtectedVM",
    metadata: { name, namespace: tenantNamespace, ...marks },
    spec: { mode, placement, storage, failover, start: { order }, ...source },
  } as KubeObject;
}

export type ProtectionWish = Pick<
  ManifestWish,
  "name" | "placement" | "mode" | "detectionTimeoutMs" | "group" | "order"
>;

/** Builds a ProtectedVM that adopts an existing VirtualMachine and allows a restart. */
export function buildProtection(wish: ProtectionWish): KubeObject {
  const { name } = wish;
  return buildProtectedVm(
    wish,
    { virtualMachineRef: { name } },
    { annotations: { [ALLOW_RESTART_ANNOTATION]: "true" } },
  );
}

/** Builds a ProtectedVM that adopts a running VirtualMachine without a restart. `more` has extra spec fields. */
export function buildLiveProtection(wish: ProtectionWish, more: object = {}): KubeObject {
  return buildProtectedVm(wish, { virtualMachineRef: { name: wish.name }, ...more });
}

/** The same guest without Twinrun. */
export function buildMachine(wish: Omit<ManifestWish, "placement">): KubeObject {
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name: wish.name, namespace: tenantNamespace },
    spec: { runStrategy: "Always", ...buildMachineSpec(wish) },
  } as KubeObject;
}

const storage = { first: { storageClassName: "lab-local" }, second: { storageClassName: "lab-local" } };

function writeKernelArguments({ kind, address, isVerbose = false, role }: Omit<ManifestWish, "placement">): string {
  const root = kind === "debian" ? "root=/dev/vda rw fsck.mode=skip net.ifnames=1" : "rdinit=/init";
  const more = role === undefined ? "" : ` ${role}`;
  return `console=ttyS0 ${isVerbose ? "" : "quiet "}${kernelOptions} ${root} twinrun.ip=${address}/24${more}`;
}

function buildMachineSpec(wish: Omit<ManifestWish, "placement">): object {
  const { name, kind, graceSeconds = 0, disks = "volume", volumeMode } = wish;
  const volumes = disks === "pod" ? podVolumes : [{ name: "disk", dataVolume: { name: `${name}-disk` } }];
  const source = kind === "debian" ? { http: { url: "lab://debian" } } : { blank: {} };
  const request = { requests: { storage: String(defaultDiskBytes[kind]) } };
  return {
    dataVolumeTemplates: [
      {
        metadata: { name: `${name}-disk` },
        spec: { source, storage: { storageClassName: "lab-local", volumeMode, resources: request } },
      },
    ].slice(disks === "pod" ? 1 : 0),
    template: {
      spec: {
        terminationGracePeriodSeconds: graceSeconds,
        networks: [{ name: "lan", multus: { networkName: "lan" } }],
        volumes,
        domain: {
          ...(wish.cpu === undefined ? {} : { cpu: wish.cpu }),
          memory: { guest: `${wish.memoryMiB ?? defaultOptions[kind].memoryMiB}Mi` },
          firmware: {
            ...(wish.firmware === "UEFI" ? { bootloader: { efi: { secureBoot: false } } } : {}),
            kernelBoot: {
              container: { image: kernelImageOf(kind), ...kernelPaths },
              kernelArgs: writeKernelArguments(wish),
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
