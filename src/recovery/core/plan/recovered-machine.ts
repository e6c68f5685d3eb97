/**
 * Builds the VM spec of a recovered guest.
 *
 * The stored manifest comes from the lost site, which may have been compromised, and the operator creates the VM with
 * its own permissions. So only an allowlist is copied: CPUs, memory, disks, NICs and firmware. The manifest cannot
 * refer to a Secret, executable, node, volume or device of this cluster. Anything else goes in virtualMachineTemplate,
 * which is merged on top.
 */
import { isJson, type Json, mergeJson, readObject, readObjects, readText } from "../../../lib/json-merge.ts";
import { type RecoveredMachine, type KeptGuest } from "../../../replication/core/journal/recovery-order.ts";

export type MachineBasis = {
  readonly kept: KeptGuest;
  /** The claim of each disk, by the disk's id. */
  readonly claims: ReadonlyMap<string, string>;
  /** The ProtectedVM's virtualMachineTemplate. */
  readonly template: Json | undefined;
};

export type MadeMachine = {
  readonly labels: Readonly<Record<string, string>>;
  /** The spec of a VirtualMachineInstance. */
  readonly spec: Json;
  /** Devices of the original VM that were not restored, for messages. */
  readonly leftOut: readonly string[];
};

/** Engines call a disk by QEMU's name of its device. */
const nameDisk = (id: string): string =>
  id
    .replace(/^ua-/, "")
    .toLowerCase()
    .replaceAll(/[^a-z0-9-]+/g, "-")
    .replaceAll(/^-+|-+$/g, "")
    .slice(0, 40);

/** Converts disk ids to unique DNS labels for the VM spec, in the same order. */
export function nameDisks(ids: readonly string[]): readonly string[] {
  const taken = new Set<string>();
  return ids.map((id) => {
    const base = nameDisk(id) || "disk";
    let name = base;
    for (let count = 2; taken.has(name); count += 1) {
      name = `${base}-${count}`;
    }
    taken.add(name);
    return name;
  });
}

export function buildMachine({ kept, claims, template }: MachineBasis): MadeMachine {
  const { machine } = kept.guest;
  const told = parseManifest(kept.guest.manifest);
  const given = readObject(template, "spec", "template");
  const spec = readObject(told, "spec");
  const disks = buildDisks(kept, spec, claims);
  const cards = buildCards(machine, spec);
  const own: Json = {
    ...pick(spec, ["hostname", "subdomain", "terminationGracePeriodSeconds"]),
    ...keepProbe(readObject(spec, "readinessProbe")),
    domain: {
      ...pick(readObject(spec, "domain"), ["clock", "features"]),
      cpu: chooseProcessors(machine, readObject(spec, "domain", "cpu")),
      memory: { guest: readText(spec, "domain", "memory", "guest") ?? `${machine.memoryMiB}Mi` },
      firmware: chooseFirmware(machine, readObject(spec, "domain", "firmware")),
      devices: {
        ...pick(readObject(spec, "domain", "devices"), DEVICE_SETTINGS),
        disks: disks.map(({ disk }) => disk),
        interfaces: cards.map(({ card }) => card),
        ...(cards.length === 0 ? { autoattachPodInterface: false } : {}),
      },
    },
    networks: cards.map(({ network }) => network),
    volumes: disks.map(({ volume }) => volume),
  };
  const merged = mergeJson(own, readObject(given, "spec"));
  return {
    labels: {
      ...keepLabels(readObject(told, "metadata", "labels")),
      ...texts(readObject(given, "metadata", "labels")),
    },
    spec: merged,
    leftOut: given["spec"] === undefined ? listLeftOut(spec, merged) : [],
  };
}

/** Returns the VirtualMachine's `template`; empty if it is missing or invalid. */
function parseManifest(text: string | undefined): Json {
  try {
    return readObject(JSON.parse(text ?? "{}"), "spec", "template");
  } catch {
    return {};
  }
}

const pick = (object: Json, names: readonly string[]): Json =>
  Object.fromEntries(names.filter((name) => object[name] !== undefined).map((name) => [name, object[name]]));

const texts = (object: Json): Readonly<Record<string, string>> =>
  Object.fromEntries(Object.entries(object).filter((entry): entry is [string, string] => typeof entry[1] === "string"));

/**
 * Keeps labels such as `app: web`, which Services select. Drops those of Kubernetes, KubeVirt and Twinrun, which
 * controllers act on.
 */
const keepLabels = (labels: Json): Readonly<Record<string, string>> =>
  texts(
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
function keepProbe(probe: Json): Json {
  const times = pick(probe, [
    "initialDelaySeconds",
    "periodSeconds",
    "timeoutSeconds",
    "successThreshold",
    "failureThreshold",
  ]);
  const { httpGet, tcpSocket, exec, guestAgentPing } = probe;
  const asks = {
    ...(isJson(httpGet) ? { httpGet: pick(httpGet, ["path", "port", "scheme"]) } : {}),
    ...(isJson(tcpSocket) ? { tcpSocket: pick(tcpSocket, ["port"]) } : {}),
    ...(isJson(exec) ? { exec: pick(exec, ["command"]) } : {}),
    ...(isJson(guestAgentPing) ? { guestAgentPing: {} } : {}),
  };
  return Object.keys(asks).length === 1 ? { readinessProbe: { ...times, ...asks } } : {};
}

/** Uses the manifest's topology if its CPU count matches the guest's. */
function chooseProcessors({ processors }: RecoveredMachine, told: Json): Json {
  const [sockets, cores, threads] = ["sockets", "cores", "threads"].map((name) => Number(told[name] ?? 1));
  const isSame = (sockets ?? 1) * (cores ?? 1) * (threads ?? 1) === processors;
  return isSame ? pick(told, ["sockets", "cores", "threads"]) : { cores: processors };
}

/** Licenses and cloud-init depend on the UUID. */
function chooseFirmware({ firmware }: RecoveredMachine, told: Json): Json {
  const isSecure = readObject(told, "bootloader", "efi")["secureBoot"] === true;
  return {
    ...pick(told, ["uuid", "serial"]),
    bootloader: firmware === "UEFI" ? { efi: { secureBoot: isSecure } } : { bios: {} },
  };
}

type Disk = { readonly disk: Json; readonly volume: Json };

function buildDisks({ guest, disks }: KeptGuest, spec: Json, claims: MachineBasis["claims"]): readonly Disk[] {
  const names = nameDisks(disks.map(({ id }) => id));
  const told = readObjects(spec, "domain", "devices", "disks");
  const boot = told.some((disk) => disk["bootOrder"] !== undefined) ? undefined : guest.machine.disks[0]?.id;
  return disks.flatMap(({ id }, index) => {
    const name = names[index] ?? id;
    const claimName = claims.get(id);
    const before = told.find((disk) => readText(disk, "name") === name) ?? {};
    const device = {
      name,
      ...chooseBus(guest.machine, id, before),
      ...(id === boot ? { bootOrder: 1 } : {}),
      ...pick(before, ["serial", "cache", "bootOrder"]),
    };
    return claimName === undefined ? [] : { disk: device, volume: { name, persistentVolumeClaim: { claimName } } };
  });
}

const chooseBus = ({ disks }: RecoveredMachine, id: string, told: Json): Json =>
  isJson(told["cdrom"])
    ? { cdrom: { bus: "sata" } }
    : { disk: { bus: disks.find((disk) => disk.id === id)?.bus ?? "virtio" } };

type Card = { readonly card: Json; readonly network: Json };

/**
 * Keeps the manifest's NICs that are on the pod network or on a network open to all namespaces. If the manifest lists
 * none, the first NIC goes on the pod network.
 */
function buildCards(machine: RecoveredMachine, spec: Json): readonly Card[] {
  const told = readObjects(spec, "domain", "devices", "interfaces");
  if (told.length === 0) {
    return listSeenCard(machine);
  }
  return told.flatMap((card, index) => {
    const name = readText(card, "name") ?? `net${index + 1}`;
    const network = keepNetwork(readObjects(spec, "networks").find((each) => readText(each, "name") === name));
    const isBridge = !isJson(network?.["pod"]) && (isJson(card["bridge"]) || isJson(card["binding"]));
    const kept = {
      name,
      ...(isBridge ? { bridge: {} } : { masquerade: {} }),
      ...encodeMac(machine.nics[index]?.mac),
      ...pick(card, ["model", "macAddress", "bootOrder", "ports"]),
    };
    return network === undefined ? [] : [{ card: kept, network: { name, ...network } }];
  });
}

function listSeenCard({ nics: [first] }: RecoveredMachine): readonly Card[] {
  if (first === undefined) {
    return [];
  }
  const model = first.model === "virtio" ? {} : { model: first.model };
  const card = { name: "default", masquerade: {}, ...model, ...encodeMac(first.mac) };
  return [{ card, network: { name: "default", pod: {} } }];
}

const encodeMac = (macAddress: string | undefined): Json => (macAddress === undefined ? {} : { macAddress });

/**
 * Keeps a NetworkAttachmentDefinition only if its name has no namespace, or the namespace `default`, which all may use.
 */
function keepNetwork(network: Json | undefined): Json | undefined {
  const name = readText(network, "multus", "networkName");
  if (name !== undefined) {
    return /^(default\/)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/.test(name) ? { multus: { networkName: name } } : undefined;
  }
  return isJson(network?.["pod"]) ? { pod: {} } : undefined;
}

function listLeftOut(told: Json, made: Json): readonly string[] {
  const find = (kind: "disks" | "interfaces"): readonly string[] => {
    const has = new Set(readObjects(made, "domain", "devices", kind).map(({ name }) => name));
    const lacks = readObjects(told, "domain", "devices", kind).filter(({ name }) => !has.has(name));
    return lacks.map((each) => `${kind === "disks" ? "disk" : "interface"} ${readText(each, "name") ?? ""}`);
  };
  return [...find("disks"), ...find("interfaces")];
}
