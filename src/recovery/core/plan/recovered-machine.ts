/**
 * Builds the VM spec of a recovered guest.
 *
 * The stored manifest comes from the lost site, which may have been compromised, and the operator creates the VM with
 * its own permissions. So only an allowlist is copied: CPUs, memory, disks, NICs, firmware and probes. The manifest
 * cannot refer to a Secret, executable, node, volume or device of this cluster. Anything else goes in virtualMachineTemplate,
 * which is merged on top.
 */
import { isJson, type Json, mergeJson, asObject, asText, asObjects } from "../../../lib/json-merge.ts";
import type { RecoveredMachine, StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import { isFirmwareDisk, TPM_FIRMWARE_DISK } from "../../../lib/firmware-image.ts";
import { encodePersistentFirmware, readFirmwareSettings } from "../../../api/firmware-settings.ts";
import { parseLivenessProbe } from "../../../api/liveness-probe.ts";
import { uuidOf } from "../../../api/guest-names.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { hasPersistentState } from "../../../cluster/core/objects/persistent-state.ts";
import {
  type VmSpec,
  type InstanceSpec,
  type InstanceTemplate,
  type InstanceDomain,
  type InstanceDisk,
  type InstanceVolume,
  listInstanceDisks,
  type InstanceNetwork,
  listInstanceInterfaces,
} from "../../../api/kube-types.ts";

export type RecoveredVmInput = {
  readonly stored: StoredGuest;
  /** The claim of each disk, by the disk's id. */
  readonly claims: ReadonlyMap<string, string>;
  /** The ProtectedVM's virtualMachineTemplate. */
  readonly template: { readonly spec?: VmSpec | null } | undefined;
  /** Set if the firmware state was restored into a claim. */
  readonly firmwareUuid?: string | undefined;
};

export type RecoveredVmSpec = {
  readonly labels: Readonly<Record<string, string>>;
  readonly spec: InstanceSpec;
  /** Parts of the original VM that were not restored, for messages. */
  readonly omitted: readonly string[];
};

/** Engines identify a disk by its QEMU device name. */
const toDiskName = (id: string): string =>
  id
    .replace(/^ua-/, "")
    .toLowerCase()
    .replaceAll(/[^a-z0-9-]+/g, "-")
    .replaceAll(/^-+|-+$/g, "")
    .slice(0, 40);

/** Converts disk ids to unique DNS labels for the VM spec, in the same order. */
export function toDiskNames(ids: readonly string[]): readonly string[] {
  const taken = new Set<string>();
  return ids.map((id) => {
    const base = toDiskName(id) || "disk";
    let name = base;
    for (let count = 2; taken.has(name); count += 1) {
      name = `${base}-${count}`;
    }
    taken.add(name);
    return name;
  });
}

export function buildRecoveredVmSpec({ stored, claims, template, firmwareUuid }: RecoveredVmInput): RecoveredVmSpec {
  const { machine } = stored.guest;
  const original = parseManifest(stored.guest.manifest);
  const overrides = asObject(asObject(template?.spec).template);
  const spec = asObject(original.spec);
  const domain = asObject(spec.domain);
  const disks = buildDisks(stored, spec, claims);
  const nics = buildNics(machine, spec);
  const baseSpec: Json = {
    ...pick(spec, ["hostname", "subdomain", "terminationGracePeriodSeconds"]),
    ...sanitizeProbe(asObject(spec.readinessProbe)),
    domain: {
      ...pick(domain, ["clock", "features"]),
      cpu: chooseCpuTopology(machine, asObject(domain.cpu)),
      memory: { guest: asText(domain.memory?.guest) ?? `${machine.memoryMiB}Mi` },
      firmware: chooseFirmware(machine, domain),
      devices: {
        ...pick(asObject(domain.devices), DEVICE_SETTINGS),
        disks: disks.map(({ disk }) => disk),
        interfaces: nics.map(({ nic }) => nic),
        ...(nics.length === 0 ? { autoattachPodInterface: false } : {}),
      },
    },
    networks: nics.map(({ network }) => network),
    volumes: disks.map(({ volume }) => volume),
  };
  const withState = mergeJson(baseSpec, {
    domain: planFirmwareState(stored, domain, firmwareUuid),
  });
  // With another UUID, swtpm would not find the restored state.
  const merged: InstanceSpec = mergeJson(mergeJson(withState, asObject(overrides.spec)), {
    domain: { firmware: { uuid: firmwareUuid } },
  });
  // An invalid probe would keep the VM from being protected, and so from starting.
  const liveness =
    merged.livenessProbe === undefined ? parseLivenessProbe({ ...merged, livenessProbe: spec.livenessProbe }) : {};
  return {
    labels: {
      ...sanitizeLabels(asObject(original.metadata?.labels)),
      ...pickStrings(asObject(overrides.metadata?.labels)),
    },
    spec: { ...merged, ...omitUndefined({ livenessProbe: liveness.probe }) },
    omitted: [
      ...(overrides.spec === undefined ? listOmitted(spec, merged) : []),
      ...(liveness.problem === undefined ? [] : [`${liveness.problem.field} (it ${liveness.problem.message})`]),
    ],
  };
}

/** Returns the VirtualMachine's `template`; empty if it is missing or invalid. */
function parseManifest(text: string | undefined): InstanceTemplate {
  try {
    return asObject((JSON.parse(text ?? "{}") as RecoveredVmInput["template"] | null)?.spec?.template);
  } catch {
    return {};
  }
}

const pick = (object: Json, names: readonly string[]): Json =>
  Object.fromEntries(names.filter((name) => object[name] !== undefined).map((name) => [name, object[name]]));

const pickStrings = (object: Json): Readonly<Record<string, string>> =>
  Object.fromEntries(Object.entries(object).filter((entry): entry is [string, string] => typeof entry[1] === "string"));

/**
 * Keeps labels such as `app: web`, which Services select. Drops those of Kubernetes, KubeVirt and Twinrun, which
 * controllers act on.
 */
const sanitizeLabels = (labels: Json): Readonly<Record<string, string>> =>
  pickStrings(
    Object.fromEntries(
      Object.entries(labels).filter(([name]) => !/(^|[.])(k8s|kubernetes|kubevirt|twinrun)[.]/.test(name)),
    ),
  );

/** Settings that name nothing outside of the guest. */
const DEVICE_SETTINGS = [
  ...["rng", "inputs", "watchdog", "sound", "useVirtioTransitional", "blockMultiQueue", "networkInterfaceMultiqueue"],
  ...["autoattachGraphicsDevice", "autoattachInputDevice", "autoattachMemBalloon", "autoattachSerialConsole"],
];

/** A probe may target only the guest, not another host. */
function sanitizeProbe(probe: Json): Json {
  const times = pick(probe, [
    "initialDelaySeconds",
    "periodSeconds",
    "timeoutSeconds",
    "successThreshold",
    "failureThreshold",
  ]);
  const { httpGet, tcpSocket, exec, guestAgentPing } = probe;
  const handlers = {
    ...(isJson(httpGet) ? { httpGet: pick(httpGet, ["path", "port", "scheme"]) } : {}),
    ...(isJson(tcpSocket) ? { tcpSocket: pick(tcpSocket, ["port"]) } : {}),
    ...(isJson(exec) ? { exec: pick(exec, ["command"]) } : {}),
    ...(isJson(guestAgentPing) ? { guestAgentPing: {} } : {}),
  };
  return Object.keys(handlers).length === 1 ? { readinessProbe: { ...times, ...handlers } } : {};
}

/** Uses the manifest's topology if its CPU count matches the guest's. */
function chooseCpuTopology({ processors }: RecoveredMachine, original: Json): Json {
  const [sockets, cores, threads] = ["sockets", "cores", "threads"].map((name) => Number(original[name] ?? 1));
  const isSame = (sockets ?? 1) * (cores ?? 1) * (threads ?? 1) === processors;
  return isSame ? pick(original, ["sockets", "cores", "threads"]) : { cores: processors };
}

/** Licenses and cloud-init depend on the UUID. */
function chooseFirmware({ firmware }: RecoveredMachine, domain: InstanceDomain): Json {
  const isSecure = readFirmwareSettings(domain).hasSecureBoot;
  return {
    ...pick(asObject(domain.firmware), ["uuid", "serial"]),
    bootloader: firmware === "UEFI" ? { efi: { secureBoot: isSecure } } : { bios: {} },
  };
}

/** Undefined if the point has no firmware state, or the VM did not retain it across restarts at its own site either. */
export function chooseFirmwareUuid({ guest, disks }: StoredGuest): string | undefined {
  const domain = asObject(parseManifest(guest.manifest).spec?.domain);
  const id = disks.find((disk) => isFirmwareDisk(disk.id))?.id;
  const isPersistent = guest.manifest === undefined ? id === TPM_FIRMWARE_DISK : hasPersistentState({ domain });
  if (id === undefined || !isPersistent) {
    return undefined;
  }
  const given = asText(domain.firmware?.uuid) ?? "";
  return /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i.test(given) ? given : uuidOf(`${guest.uid}/firmware`);
}

function planFirmwareState(
  { guest, disks }: StoredGuest,
  domain: InstanceDomain,
  restoredUuid: string | undefined,
): Json {
  const original = readFirmwareSettings(domain);
  const hasTpm = original.hasTpm || disks.some(({ id }) => id === TPM_FIRMWARE_DISK);
  if (restoredUuid === undefined && !hasPersistentState({ domain })) {
    return hasTpm ? { devices: { tpm: {} } } : {};
  }
  return encodePersistentFirmware({ ...original, isEfi: guest.machine.firmware === "UEFI", hasTpm });
}

type Disk = { readonly disk: InstanceDisk; readonly volume: InstanceVolume };

function buildDisks(
  { guest, disks }: StoredGuest,
  spec: InstanceSpec,
  claims: RecoveredVmInput["claims"],
): readonly Disk[] {
  const names = toDiskNames(disks.map(({ id }) => id));
  const original = listInstanceDisks(spec);
  const boot = original.some((disk) => disk.bootOrder !== undefined) ? undefined : guest.machine.disks[0]?.id;
  return disks.flatMap(({ id }, index) => {
    const name = names[index] ?? id;
    const claimName = isFirmwareDisk(id) ? undefined : claims.get(id);
    const before = original.find((disk) => asText(disk.name) === id.replace(/^ua-/, "")) ?? {};
    const device = {
      name,
      ...chooseBus(guest.machine, id, before),
      ...(id === boot ? { bootOrder: 1 } : {}),
      ...pick(before, ["serial", "cache", "bootOrder"]),
    };
    return claimName === undefined ? [] : { disk: device, volume: { name, persistentVolumeClaim: { claimName } } };
  });
}

const chooseBus = ({ disks }: RecoveredMachine, id: string, original: InstanceDisk): Json =>
  isJson(original.cdrom)
    ? { cdrom: { bus: "sata" } }
    : {
        disk: {
          bus: disks.find((disk) => disk.id === id)?.bus ?? asText(original.disk?.bus) ?? "virtio",
          ...pick(asObject(original.disk), ["readonly"]),
        },
      };

type Nic = { readonly nic: Json; readonly network: InstanceNetwork };

/**
 * Keeps the manifest's NICs that are on the pod network or on a network open to all namespaces. If the manifest lists
 * none, the first NIC goes on the pod network.
 */
function buildNics(machine: RecoveredMachine, spec: InstanceSpec): readonly Nic[] {
  const original = listInstanceInterfaces(spec);
  if (original.length === 0) {
    return buildDefaultNic(machine);
  }
  return original.flatMap((nic, index) => {
    const name = asText(nic.name) ?? `net${index + 1}`;
    const network = sanitizeNetwork(asObjects(spec.networks).find((each) => asText(each.name) === name));
    const isBridge = !isJson(network?.pod) && (isJson(nic.bridge) || isJson(nic.binding));
    const device = {
      name,
      ...(isBridge ? { bridge: {} } : { masquerade: {} }),
      ...encodeMac(machine.nics[index]?.mac),
      ...pick(nic, ["model", "macAddress", "bootOrder", "ports"]),
    };
    return network === undefined ? [] : [{ nic: device, network: { name, ...network } }];
  });
}

function buildDefaultNic({ nics: [first] }: RecoveredMachine): readonly Nic[] {
  if (first === undefined) {
    return [];
  }
  const model = first.model === "virtio" ? {} : { model: first.model };
  const nic = { name: "default", masquerade: {}, ...model, ...encodeMac(first.mac) };
  return [{ nic, network: { name: "default", pod: {} } }];
}

const encodeMac = (macAddress: string | undefined): Json => (macAddress === undefined ? {} : { macAddress });

/**
 * Keeps a NetworkAttachmentDefinition only if its name has no namespace, or the namespace `default`, which all may use.
 */
function sanitizeNetwork(network: InstanceNetwork | undefined): InstanceNetwork | undefined {
  const name = asText(network?.multus?.networkName);
  if (name !== undefined) {
    return /^(default\/)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/.test(name) ? { multus: { networkName: name } } : undefined;
  }
  return isJson(network?.pod) ? { pod: {} } : undefined;
}

function listOmitted(original: InstanceSpec, built: InstanceSpec): readonly string[] {
  const find = (kind: "disks" | "interfaces"): readonly string[] => {
    const has = new Set(asObjects(built.domain?.devices?.[kind]).map(({ name }) => name));
    const missing = asObjects(original.domain?.devices?.[kind]).filter(({ name }) => !has.has(name));
    return missing.map((each) => `${kind === "disks" ? "disk" : "interface"} ${asText(each.name) ?? ""}`);
  };
  return [...find("disks"), ...find("interfaces")];
}
