/**
 * Protection blockers: settings in a VMI spec that prevent or limit protection, each with its field and fix.
 *
 * This is an early check, before anything is created. The authoritative checks are those of the hook, on the libvirt
 * domain, and of the engine, on the running QEMU (cluster/hook/domain-blockers.ts, platform/qemu/machine.ts).
 */

import { readText } from "../lib/json-merge.ts";
import { applyKubevirtDefaults } from "./kubevirt-defaults.ts";
import { isWritableDisk } from "./writable-disk.ts";
import { parseLivenessProbe } from "./liveness-probe.ts";

/** Unvalidated JSON from the API server; fields are checked when they are read. */
type Json = Readonly<Record<string, unknown>>;

export type GuestBlocker = {
  readonly code:
    | "DeviceWritesMemoryFromOutside"
    | "DeviceIsOfTheHost"
    | "StateCannotBeSaved"
    | "ArchitectureUnsupported"
    | "DiskIsShared"
    | "DiskNotRaw"
    | "HookHasNoWayIn"
    | "SidecarKeyUnknown"
    | "LivenessProbe"
    | "MemoryEncrypted"
    | "ObjectIsOfTheNamespace"
    | "OutputCannotBeHeld"
    | "BridgeOnPodNetwork"
    | "NetworkIsUserDefined"
    | "PodAddressIsFixed"
    | "NetworkIsOvn"
    | "AddressIsFromIpam"
    /** The guest can be protected, but its clients may wait while a new standby starts. */
    | "StandbyAttractsTraffic"
    /** The guest can be protected, but only an address that is set inside it follows it. */
    | "AddressMustBeStatic"
    /** The guest can be protected, but connections to this address end when it moves. */
    | "AddressBelongsToPod"
    /** The guest can be protected, but this disk is gone when both sides have ended. */
    | "DiskLivesInPod"
    /** The guest can be protected, but this disk is empty on its second side. */
    | "DiskIsNotCopied"
    /** The guest can be protected, but this disk cannot be unplugged meanwhile. */
    | "DiskIsPluggedIn"
    /** The guest can be protected, but the token on this disk expires with the pod that the guest booted in. */
    | "TokenBelongsToPod"
    /** The guest can be protected, but a reboot does not end its instance. */
    | "RebootStaysInPlace"
    /** The guest can be protected, but checkpoints interrupt it. */
    | "PausesBreakRealtime";
  /** `refused` prevents protection; `limited` only warns that protection is incomplete. */
  readonly severity: "refused" | "limited";
  /** The path below the VirtualMachineInstance, such as `spec.domain.devices.gpus`. */
  readonly field: string;
  readonly message: string;
  readonly remedy: string;
};

/** Lists blockers in field order; empty if the guest can be fully protected. */
export function listGuestBlockers(vmiSpec: Json): readonly GuestBlocker[] {
  const spec = applyKubevirtDefaults(vmiSpec);
  const domain = objectAt(spec, "domain");
  return [
    ...listArchitectureBlockers(spec),
    ...listMachineBlockers(domain),
    ...listDeviceBlockers(objectAt(domain, "devices")),
    ...listInterfaceBlockers(spec, listAt(vmiSpec, "networks").length === 0),
    ...listDiskBlockers(spec),
    ...listNamespaceBlockers(spec),
    ...(isSet(vmiSpec["virtualMachineState"]) ? [declaredState] : []),
    ...listProbeBlockers(spec),
  ];
}

/** `enabled: false` counts as unset. */
const isSet = (value: unknown): boolean =>
  value !== undefined &&
  value !== null &&
  value !== false &&
  !(Array.isArray(value) && value.length === 0) &&
  (value as Json)["enabled"] !== false;

function objectAt(parent: Json, field: string): Json {
  const value = parent[field];
  return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Json) : {};
}

function listAt(parent: Json, field: string): readonly Json[] {
  const value = parent[field];
  return Array.isArray(value)
    ? value.filter((item): item is Json => typeof item === "object" && item !== null && !Array.isArray(item))
    : [];
}

const nameOf = (item: Json): string => (typeof item["name"] === "string" ? item["name"] : "without a name");

function listProbeBlockers(spec: Json): readonly GuestBlocker[] {
  const { problem } = parseLivenessProbe(spec);
  if (problem === undefined) {
    return [];
  }
  const { field, message } = problem;
  const remedy = "correct livenessProbe, or remove it";
  return [
    { code: "LivenessProbe", severity: "refused", field: `spec.${field}`, message: `${field} ${message}`, remedy },
  ];
}

function listMachineBlockers(domain: Json): readonly GuestBlocker[] {
  const blockers: GuestBlocker[] = [];
  if (isSet(domain["launchSecurity"])) {
    blockers.push({
      code: "MemoryEncrypted",
      severity: "refused",
      field: "spec.domain.launchSecurity",
      message: "the memory is encrypted (SEV, SNP or TDX) and cannot be copied",
      remedy: "remove launchSecurity",
    });
  }
  if (domain["rebootPolicy"] === "Terminate") {
    blockers.push({
      code: "RebootStaysInPlace",
      severity: "limited",
      field: "spec.domain.rebootPolicy",
      message: "while the VM is protected, it reboots within its VMI, as with the policy Reboot",
      remedy: "remove rebootPolicy; changes to the VM's spec take effect when its VMIs are recreated",
    });
  }
  if (objectAt(objectAt(domain, "features"), "hypervPassthrough")["enabled"] === true) {
    blockers.push({
      code: "StateCannotBeSaved",
      severity: "refused",
      field: "spec.domain.features.hypervPassthrough",
      message: "QEMU cannot save a VM that has all Hyper-V features of its node",
      remedy: "remove hypervPassthrough; name the features under hyperv, or use a Windows preference",
    });
  }
  if (isSet(objectAt(domain, "cpu")["realtime"])) {
    blockers.push({
      code: "PausesBreakRealtime",
      severity: "limited",
      field: "spec.domain.cpu.realtime",
      message: "in FaultTolerant mode every checkpoint pauses the VM, so it misses real-time deadlines",
      remedy: "use mode HighAvailability",
    });
  }
  return blockers;
}

function listArchitectureBlockers(spec: Json): readonly GuestBlocker[] {
  const architecture = readText(spec, "architecture") ?? "amd64";
  const blocker: GuestBlocker = {
    code: "ArchitectureUnsupported",
    severity: "refused",
    field: "spec.architecture",
    message: `its architecture is ${architecture}, and Twinrun protects only amd64 VMs`,
    remedy: "use an amd64 image and preference",
  };
  return architecture === "amd64" ? [] : [blocker];
}

type DeviceRule = Pick<GuestBlocker, "code" | "message" | "remedy"> & { readonly field: string };
const passedThrough = {
  code: "DeviceIsOfTheHost",
  message: "a passed-through device cannot follow to another host",
} as const;

export const DEVICE_RULES: readonly DeviceRule[] = [
  {
    field: "filesystems",
    code: "DeviceWritesMemoryFromOutside",
    message: "virtiofs writes into guest memory where QEMU does not see it",
    remedy: "remove filesystems; use a disk, or a file server over the network",
  },
  { field: "gpus", ...passedThrough, remedy: "remove gpus" },
  { field: "hostDevices", ...passedThrough, remedy: "remove hostDevices" },
  {
    field: "clientPassthrough",
    code: "DeviceIsOfTheHost",
    message: "a client's USB device cannot move to another host",
    remedy: "remove clientPassthrough",
  },
  {
    field: "autoattachVSOCK",
    code: "DeviceWritesMemoryFromOutside",
    message: "the kernel serves vsock, and its writes to guest memory cannot be tracked",
    remedy: "remove autoattachVSOCK",
  },
];

function listDeviceBlockers(devices: Json): readonly GuestBlocker[] {
  return DEVICE_RULES.filter(({ field }) => isSet(devices[field])).map(({ field, ...rule }) => ({
    ...rule,
    severity: "refused",
    field: `spec.domain.devices.${field}`,
  }));
}

/** `isImplicit`: the VM names no network, and has the interface of kubevirt-defaults.ts. */
function listInterfaceBlockers(spec: Json, isImplicit: boolean): readonly GuestBlocker[] {
  const networks = new Map(listAt(spec, "networks").map((network) => [nameOf(network), network]));
  const interfaces = listAt(objectAt(objectAt(spec, "domain"), "devices"), "interfaces");
  return interfaces.flatMap((each, index) => {
    const field = `spec.domain.devices.interfaces[${index}]`;
    const refusal = findBindingRefusal(each);
    if (refusal !== undefined) {
      return [
        { ...refusal, severity: "refused" as const, field, message: `interface ${nameOf(each)}: ${refusal.message}` },
      ];
    }
    const subject = isImplicit
      ? "the VM names no interface, and gets one with masquerade"
      : `interface ${nameOf(each)} is`;
    return isOnPodNetwork(networks.get(nameOf(each))) && !isBridged(each) ? [onPodNetwork(subject, field)] : [];
  });
}

/** A network that is not multus is the pod's. */
const isOnPodNetwork = (network: Json | undefined): boolean => network !== undefined && network["multus"] === undefined;

const onPodNetwork = (subject: string, field: string): GuestBlocker => ({
  code: "AddressBelongsToPod",
  severity: "limited",
  field,
  message: `${subject} on the pod network: Services follow the VM when it moves, but open connections end`,
  remedy: "to keep them, use a bridge binding on a layer-2 network (multus) that both nodes reach",
});

/** The names under which Twinrun, Harvester and OpenShift register KubeVirt's managedTap. */
const TAP_BINDINGS = ["twinrun", "managedtap", "l2bridge"];

/** Whether the interface is a tap that is bridged to its network. An interface that names no binding is one. */
export const isBridged = (device: Json): boolean =>
  !isSet(device["masquerade"]) && findBindingRefusal(device) === undefined;

const useBridge = "use a bridge binding on a multus network";

/** Only packets that leave by a tap can be held. */
function findBindingRefusal(device: Json): Pick<GuestBlocker, "code" | "message" | "remedy"> | undefined {
  const plugin = objectAt(device, "binding")["name"];
  if (isSet(device["sriov"])) {
    return { code: "DeviceIsOfTheHost", message: "an SR-IOV device cannot follow to another host", remedy: useBridge };
  }
  const nonTapBinding = ["passt", "passtBinding", "slirp", "macvtap"].find((field) => isSet(device[field]));
  if (nonTapBinding !== undefined) {
    return {
      code: "OutputCannotBeHeld",
      remedy: useBridge,
      message: `${nonTapBinding} does not use a tap device, and only output through a tap can be buffered`,
    };
  }
  if (typeof plugin === "string" && !TAP_BINDINGS.includes(plugin)) {
    return {
      code: "OutputCannotBeHeld",
      remedy: useBridge,
      message: `the binding ${plugin} is unknown; only output through a tap can be buffered`,
    };
  }
  return undefined;
}

/** Images that KubeVirt creates in the pod when it starts. */
const POD_IMAGES = ["containerDisk", "emptyDisk"];

const ephemeralDisk = (kind: string): Pick<GuestBlocker, "code" | "severity" | "message" | "remedy"> => ({
  code: "DiskLivesInPod",
  severity: "limited",
  message: `is a ${kind}: its data is stored in the pods of the two replicas, and is lost when both have terminated`,
  remedy: "put persistent data on a volume (persistentVolumeClaim or dataVolume)",
});

const notCopied: Omit<GuestBlocker, "field"> = {
  code: "DiskIsNotCopied",
  severity: "limited",
  message:
    "is read-only, and was not copied when the protection began: on the second replica the VM reads zeros from it",
  // A disk that became writable under protection could be copied from the side where it is empty, over the original.
  remedy: "protect the VM again, or remove it when the VM no longer needs it",
};

const podToken: Omit<GuestBlocker, "field"> = {
  code: "TokenBelongsToPod",
  severity: "limited",
  message:
    "has a ServiceAccount token of the pod in which the VM booted: it becomes invalid after a failover or switchover, and a restart renews it",
  remedy:
    "if the VM uses the token after its boot, attach a token Secret of the ServiceAccount as a secret volume instead",
};

function listDiskBlockers(spec: Json): readonly GuestBlocker[] {
  const volumes = new Map(listAt(spec, "volumes").map((volume) => [nameOf(volume), volume]));
  const disks = listAt(objectAt(objectAt(spec, "domain"), "devices"), "disks");
  return disks.flatMap((disk, index) => {
    const field = `spec.domain.devices.disks[${index}]`;
    const name = nameOf(disk);
    const refuse = (code: GuestBlocker["code"], message: string, remedy: string): GuestBlocker[] => [
      { code, severity: "refused", field, message: `disk ${name} ${message}`, remedy },
    ];
    if (disk["lun"] !== undefined) {
      return refuse("DeviceIsOfTheHost", "is a SCSI device of the host (lun)", "attach the volume as disk");
    }
    if (disk["shareable"] === true) {
      return refuse("DiskIsShared", "is shared with other VMs", "give this VM its own disk");
    }
    const found = findVolumeBlocker(volumes.get(name) ?? {}, isWritableDisk(disk));
    return found === undefined ? [] : [{ ...found, field, message: `disk ${name} ${found.message}` }];
  });
}

/** Finds what is wrong with a disk because of its volume. */
function findVolumeBlocker(volume: Json, isWritten: boolean): Omit<GuestBlocker, "field"> | undefined {
  const onVolume = "put it on a volume (PVC) of each replica";
  if (volume["hostDisk"] !== undefined) {
    return {
      code: "DeviceIsOfTheHost",
      severity: "refused",
      remedy: onVolume,
      message: "is a file of one node (hostDisk)",
    };
  }
  if (volume["serviceAccount"] !== undefined) {
    return podToken;
  }
  const claim = { ...objectAt(volume, "persistentVolumeClaim"), ...objectAt(volume, "dataVolume") };
  if (claim["hotpluggable"] === true && isWritten) {
    return {
      code: "DiskIsPluggedIn",
      severity: "limited",
      message:
        "is hotpluggable; while the VM is protected both replicas have it as an ordinary disk, which cannot be unplugged",
      remedy: "remove hotpluggable, or unplug it before protecting the VM",
    };
  }
  if (!isWritten) {
    return Object.keys(claim).length === 0 ? undefined : notCopied;
  }
  const pod = POD_IMAGES.find((kind) => volume[kind] !== undefined);
  return pod === undefined ? undefined : ephemeralDisk(pod);
}

/** Volumes and fields that name objects of which the operator makes no identical copy for the second replica. */
const NAMESPACED_REFERENCES: readonly { readonly list: string; readonly kind?: string; readonly what: string }[] = [
  { list: "volumes", kind: "ephemeral", what: "a PersistentVolumeClaim (ephemeral)" },
  { list: "utilityVolumes", what: "a PersistentVolumeClaim" },
  { list: "resourceClaims", what: "a ResourceClaim" },
];

/** An alpha field of KubeVirt 1.10. Both replicas could get the same claim for their TPM and UEFI variables. */
const declaredState: GuestBlocker = {
  code: "ObjectIsOfTheNamespace",
  severity: "refused",
  field: "spec.virtualMachineState",
  message: "virtualMachineState declares a PersistentVolumeClaim, which Twinrun does not replicate",
  remedy: "use persistent: true in the TPM and EFI settings instead, which starts with an empty state",
};

function listNamespaceBlockers(spec: Json): readonly GuestBlocker[] {
  return NAMESPACED_REFERENCES.flatMap(({ list, kind, what }) =>
    listAt(spec, list).flatMap((item, index): GuestBlocker[] =>
      kind !== undefined && item[kind] === undefined
        ? []
        : [
            {
              code: "ObjectIsOfTheNamespace",
              severity: "refused",
              field: `spec.${list}[${index}]`,
              message: `${nameOf(item)} names ${what}, which Twinrun does not replicate`,
              remedy: `remove it from ${list}`,
            },
          ],
    ),
  );
}
