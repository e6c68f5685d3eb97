/**
 * Guest metadata that a vault stores with the disks: a short machine description for plain QEMU, and the user's
 * original VirtualMachine for a cluster. It leaves the site, so it must contain nothing secret or executable.
 *
 * The guest's UID is stable when it is unprotected and protected again, so that its series of points continues. It is
 * the UID of the VirtualMachine, or of the ProtectedVM if none is adopted. A restored guest keeps its UID from before
 * the backup.
 */
import type { GuestPair } from "../../../api/guest-pair.ts";
import { applyKubevirtDefaults } from "../../../api/kubevirt-defaults.ts";
import { VM_MANIFEST_LENGTH_MAX } from "../../../api/recovery-schemas.ts";
import { isJson, type Json, mergeJson, asText, asObjects, asObject } from "../../../lib/json-merge.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { isSecretName } from "../../../lib/secret-names.ts";
import { readMemorySize, readSockets } from "../objects/guest-size.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { type GuestSource, listReplicatedDisks } from "./guest-source.ts";
import { readOriginalSpec } from "./original-spec.ts";
import { encodeFirmware, type GuestIdentity, macAddressOf } from "./replica-template.ts";
import { SOURCE_PROTECTION_ANNOTATION } from "../../../api/vault-vms.ts";
import type { ProtectedVmSpec } from "../../../api/protected-vm.ts";
import { expandSpec } from "../objects/spec-expansion.ts";
import {
  listInstanceInterfaces,
  listInstanceDisks,
  type VmSpec,
  type DataVolumeTemplate,
  type InstanceSpec,
  type InstanceInterface,
  type InstanceVolume,
} from "../../../api/kube-types.ts";
import { CLOUD_INIT_KINDS, CLOUD_INIT_FIELDS } from "./pinned-template.ts";

type GuestDescription = NonNullable<GuestPair["spec"]["recovery"]>["guest"];
type Machine = GuestDescription["machine"];

const MIB = 2 ** 20;

export function encodeRecoveredGuest(
  source: GuestSource,
  identity: GuestIdentity,
  spec?: ProtectedVmSpec,
): GuestDescription {
  const virtualMachine = encodeManifest(source, identity);
  // A recovery needs the VirtualMachine more than its monitoring, if both do not fit.
  const manifest = [spec, spec && { ...spec, monitoring: undefined }]
    .map((each) => JSON.stringify(sortFields(mergeJson(virtualMachine, encodeProtection(each)))))
    .find(({ length }) => length <= VM_MANIFEST_LENGTH_MAX);
  return {
    uid: identity.series ?? source.virtualMachine?.metadata.uid ?? identity.uid,
    name: `${identity.namespace}/${identity.name}`,
    machine: encodeMachine(source, identity),
    ...omitUndefined({ manifest }),
  };
}

function encodeProtection(spec: ProtectedVmSpec | undefined): Json {
  if (spec === undefined) {
    return {};
  }
  const { mode, start, runStrategy, monitoring } = spec;
  const isDefault = mode === "FaultTolerant" && start.order === 0 && (runStrategy ?? monitoring) === undefined;
  const protection = JSON.stringify({ mode, ...start, runStrategy, monitoring: sortFields(monitoring) });
  return isDefault ? {} : { metadata: { annotations: { [SOURCE_PROTECTION_ANNOTATION]: protection } } };
}

function encodeMachine(source: GuestSource, { uid }: GuestIdentity): Machine {
  const { spec } = source;
  const count = (part: "cores" | "threads"): number => Math.max(1, Number(spec.domain?.cpu?.[part] ?? 1));
  const machineType = asText(spec.domain?.machine?.type) ?? "q35";
  return {
    processors: readSockets(spec) * count("cores") * count("threads"),
    memoryMiB: Math.max(1, Math.ceil((parseQuantity(readMemorySize(spec) ?? "") ?? 0) / MIB)),
    firmware: isJson(spec.domain?.firmware?.bootloader?.efi) ? "UEFI" : "BIOS",
    chipset: machineType.includes("q35") ? "q35" : "pc",
    disks: listDisks(source),
    nics: listInstanceInterfaces(spec).map((device) => ({
      mac: macAddressOf(device, uid),
      model: chooseModel(asText(device.model)),
    })),
  };
}

/** Lists the disks that are in the recovery points, the boot disk first. */
function listDisks(source: GuestSource): Machine["disks"] {
  const disks = listInstanceDisks(source.spec);
  const copied = listReplicatedDisks(source).map(({ name }) => {
    const disk = disks.find((each) => asText(each.name) === name) ?? {};
    const bus = asText(disk.disk?.bus) ?? asText(disk.cdrom?.bus);
    return { id: name, bus: chooseBus(bus), order: Number(disk.bootOrder ?? Infinity) };
  });
  return copied
    .toSorted((one, other) => (one.order === other.order ? 0 : one.order - other.order))
    .map(({ id, bus }) => ({ id, bus }));
}

/** SATA is KubeVirt's default, and any OS that supports USB disks supports it. */
const chooseBus = (bus: string | undefined): Machine["disks"][number]["bus"] =>
  bus === "virtio" || bus === "scsi" ? bus : "sata";

/** virtio is KubeVirt's default; e1000 is the most widely supported NIC. */
function chooseModel(model = "virtio"): Machine["nics"][number]["model"] {
  return (["virtio", "e1000", "e1000e", "rtl8139"] as const).find((known) => known === model) ?? "e1000";
}

/**
 * Encodes a VirtualMachine with identical virtual hardware. Its disks are restored from points, not from their original
 * sources.
 */
function encodeManifest(source: GuestSource, identity: GuestIdentity): Json {
  const { virtualMachine } = source;
  const original: VmSpec =
    virtualMachine === undefined
      ? {
          dataVolumeTemplates: source.dataVolumeTemplates,
          template: { metadata: { labels: source.labels, annotations: source.annotations }, spec: source.spec },
        }
      : expandSpec(readOriginalSpec(virtualMachine), source.expansion);
  const volumes = asObjects(original.dataVolumeTemplates).map(encodeEmptyVolume);
  const { labels = {} } = virtualMachine?.metadata ?? {};
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: {
      name: virtualMachine?.metadata.name ?? identity.name,
      namespace: identity.namespace,
      labels: sanitizeMetadata(labels),
    },
    spec: {
      runStrategy: "Manual",
      ...(volumes.length === 0 ? {} : { dataVolumeTemplates: volumes }),
      template: {
        metadata: {
          labels: sanitizeMetadata(asObject(original.template?.metadata?.labels)),
          annotations: sanitizeMetadata(asObject(original.template?.metadata?.annotations)),
        },
        spec: encodeInstanceSpec(source, asObject(original.template?.spec), identity),
      },
    },
  };
}

/** The volume's source is left out, because it may be a URL with a password. */
function encodeEmptyVolume(template: DataVolumeTemplate): Json {
  const { storage, pvc } = asObject(template.spec);
  return {
    metadata: { name: asText(template.metadata?.name) },
    spec: { source: { blank: {} }, ...(isJson(storage) ? { storage } : {}), ...(isJson(pvc) ? { pvc } : {}) },
  };
}

/** Twinrun's own keys, hook sidecars (which are executable) and copies of the whole object are not exported. */
const EXCLUDED_PREFIXES = /^(twinrun[.]dev|hooks[.]kubevirt[.]io|kubectl[.]kubernetes[.]io)[/]/;

const sanitizeMetadata = (entries: Json): Json =>
  Object.fromEntries(Object.entries(entries).filter(([name]) => !EXCLUDED_PREFIXES.test(name) && !isSecretName(name)));

/** Encodes the instance's spec with the addresses and the UUID that the guest has at this site. */
function encodeInstanceSpec(source: GuestSource, original: InstanceSpec, { uid }: GuestIdentity): Json {
  const spec = applyKubevirtDefaults(original);
  const interfaces = listInstanceInterfaces(spec).map((device) => ({
    ...device,
    macAddress: macAddressOf(findInterface(source, device), uid),
  }));
  return mergeJson(spec, {
    domain: { firmware: encodeFirmware(source, uid), devices: { interfaces } },
    volumes: asObjects(spec.volumes).map(dropUserData),
  });
}

/** Finds the interface as the guest has it now: an adopted VirtualMachine got its addresses at its adoption. */
const findInterface = ({ spec }: GuestSource, device: InstanceInterface): InstanceInterface =>
  listInstanceInterfaces(spec).find(({ name }) => name === device.name) ?? device;

/** User data often contains passwords, and the guest is already provisioned. KubeVirt requires a non-empty value. */
function dropUserData(volume: InstanceVolume): Json {
  const changed = CLOUD_INIT_KINDS.flatMap((kind) => {
    const given = volume[kind];
    if (!isJson(given)) {
      return [];
    }
    const remaining = Object.fromEntries(Object.entries(given).filter(([field]) => !CLOUD_INIT_FIELDS.includes(field)));
    return [[kind, Object.keys(remaining).length === 0 ? { userData: "#cloud-config\n" } : remaining] as const];
  });
  return { ...volume, ...Object.fromEntries(changed) };
}

/** Sorts keys recursively for deterministic serialization. */
function sortFields(value: unknown): unknown {
  if (Array.isArray(value)) {
    return value.map(sortFields);
  }
  return isJson(value)
    ? Object.fromEntries(
        Object.entries(value)
          .toSorted(([one], [other]) => (one < other ? -1 : 1))
          .map(([name, field]) => [name, sortFields(field)]),
      )
    : value;
}
