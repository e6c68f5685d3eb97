/**
 * Parser for OVF descriptors (DSP0243) from VMware, VirtualBox and compatible tools. Products, licenses and start order
 * are ignored.
 */
import { parseXml, XmlFailure } from "../../lib/xml-document.ts";
import { ImageFailure } from "./image-failure.ts";
import { DISKS_MAX, OVF_BYTES_MAX, OVF_ELEMENTS_MAX, formatImageBytes } from "./image-limits.ts";
import { OvfElement } from "./ovf-element.ts";
import { listExtras, type OvfExtra } from "./ovf-extras.ts";
import { type OvfIdentity, readOvfIdentity } from "./ovf-identity.ts";
import { FIRMWARE_DISK } from "../../lib/firmware-image.ts";

/** The disk controller. KubeVirt has SATA and virtio-scsi, but no IDE or other SCSI adapters. */
export type DiskController = "sata" | "virtio-scsi" | "another";

export type OvfDisk =
  /** `file` is named as in the OVF. */
  | { readonly tag: "file"; readonly file: string }
  /** An empty disk, which has no file. */
  | { readonly tag: "blank"; readonly name: string; readonly bytes: number };

export type OvfMachine = {
  readonly name: string | undefined;
  readonly cores: number | undefined;
  readonly memoryBytes: number | undefined;
  readonly isEfi: boolean;
  /** Set if the OVF names BIOS. Many name no firmware. */
  readonly isBios?: boolean | undefined;
  readonly isWindows: boolean;
  /** The controller of the first disk; undefined where the OVF does not say. */
  readonly diskController: DiskController | undefined;
  /** The OVF's network name for each NIC, in order. */
  readonly networks: readonly string[];
  readonly disks: readonly OvfDisk[];
  readonly extras: readonly OvfExtra[];
  readonly identity?: OvfIdentity | undefined;
  /** The deployment configurations and the selected one; undefined if the OVF has none. */
  readonly configuration: { readonly chosen: string; readonly all: readonly string[] } | undefined;
};

const RESOURCE = { cpu: "3", memory: "4", ethernet: "10", disk: "17", otherStorage: "20" } as const;

/** `configuration` is the id of the requested deployment configuration. Throws an {@link ImageFailure}. */
export function parseOvf(text: string, configuration?: string): OvfMachine {
  if (text.length > OVF_BYTES_MAX) {
    throw new ImageFailure("TooLarge", `the OVF is longer than ${formatImageBytes(OVF_BYTES_MAX)}`);
  }
  const envelope = parseEnvelope(text);
  const machine = findMachine(envelope);
  const chosen = chooseConfiguration(envelope, configuration);
  const hardware = machine.list("VirtualHardwareSection");
  const items = listItems(hardware[0], chosen?.chosen);
  const ofType = (type: string): readonly OvfElement[] =>
    items.filter((item) => item.readText("ResourceType") === type);
  const [cpu, memory, disks] = [ofType(RESOURCE.cpu)[0], ofType(RESOURCE.memory)[0], ofType(RESOURCE.disk)];
  const extras = listExtras(envelope, machine, items);
  const firmware = [...hardware.flatMap(listVmwareFirmware), ...listVirtualBoxFirmware(machine)];
  return {
    name: machine.readText("Name") ?? machine.attribute("id"),
    cores: cpu === undefined ? undefined : readCount(cpu.readText("VirtualQuantity")),
    memoryBytes: memory === undefined ? undefined : readMemory(memory),
    isEfi: firmware.some((name) => /^efi/i.test(name)),
    ...(firmware.some((name) => /^bios$/i.test(name)) ? { isBios: true } : {}),
    isWindows: isWindows(machine),
    diskController: findController(items, disks[0]),
    networks: ofType(RESOURCE.ethernet).map((nic) => nic.readText("Connection") ?? ""),
    disks: [...listDisks(envelope, disks, chosen?.chosen), ...listFirmwareFiles(envelope, extras)],
    extras,
    identity: readOvfIdentity(machine, ofType(RESOURCE.ethernet)),
    configuration: chosen,
  };
}

const listFirmwareFiles = (envelope: OvfElement, extras: readonly OvfExtra[]): readonly OvfDisk[] =>
  extras.includes("firmwareState") ? [findDiskFile(envelope, FIRMWARE_DISK, FIRMWARE_DISK)] : [];

function parseEnvelope(text: string): OvfElement {
  if ((text.match(/<[^/!?]/g)?.length ?? 0) > OVF_ELEMENTS_MAX) {
    throw new ImageFailure("TooLarge", `the OVF has more than ${OVF_ELEMENTS_MAX} elements`);
  }
  try {
    const root = new OvfElement(text, parseXml(text));
    if (root.name !== "Envelope") {
      throw new ImageFailure("Damaged", `the OVF begins with <${root.name.slice(0, 40)}>, not with an Envelope`);
    }
    return root;
  } catch (cause) {
    if (cause instanceof XmlFailure) {
      throw new ImageFailure("Damaged", `the OVF is ${cause.message}`, { cause }).withSubcode("BadXml");
    }
    throw cause;
  }
}

/** Also accepts a vApp with a single VM, because vCloud Director exports only vApps. */
function findMachine(envelope: OvfElement): OvfElement {
  const machines = envelope.listAll("VirtualSystem");
  const [machine] = machines;
  if (machine !== undefined && machines.length === 1) {
    return machine;
  }
  if (machine !== undefined) {
    const names = machines.map((each) => each.readText("Name") ?? each.attribute("id") ?? "one without a name");
    throw new ImageFailure(
      "FormatRefused",
      `the OVF describes ${machines.length} machines (${names.join(", ").slice(0, 200)}), but only one is supported: export the one you ` +
        "want by itself, or unpack the archive and import its disks",
    );
  }
  if (envelope.list("Content").length > 0) {
    throw new ImageFailure(
      "FormatRefused",
      "it is OVF 0.9, but 1.0 or later is required: convert it with VMware's ovftool OLD.ovf NEW.ova",
    );
  }
  throw new ImageFailure("FormatRefused", "the OVF describes no machine").withSubcode("NoMachine");
}

/** Selects the requested configuration, else the default, else the first. */
function chooseConfiguration(envelope: OvfElement, requested: string | undefined): OvfMachine["configuration"] {
  const offered = envelope.list("DeploymentOptionSection").flatMap((section) => section.list("Configuration"));
  const all = offered.map((each) => each.attribute("id") ?? "");
  const defaultId = offered.find((each) => ["true", "1"].includes(each.attribute("default") ?? ""))?.attribute("id");
  const chosen = requested ?? defaultId ?? all[0];
  if (requested !== undefined && !all.includes(requested)) {
    const has = all.length === 0 ? "no configurations" : `the configurations ${all.join(", ")}`;
    throw new ImageFailure("FormatRefused", `the OVF has ${has}, and not ${requested}`).withSubcode(
      "UnknownConfiguration",
    );
  }
  return chosen === undefined ? undefined : { chosen, all };
}

/**
 * Lists the hardware items of one configuration. Its own items override general ones with the same id. Range bounds are
 * skipped.
 */
function listItems(hardware: OvfElement | undefined, configuration: string | undefined): readonly OvfElement[] {
  const items = (hardware?.children ?? [])
    .filter(({ name }) => name.endsWith("Item"))
    .filter((item) => !["min", "max"].includes(item.attribute("bound") ?? ""));
  const isChosen = (item: OvfElement): boolean => appliesToConfiguration(item, configuration);
  const replaced = new Set(items.filter(isChosen).map((item) => item.readText("InstanceID") ?? "none"));
  return items.filter(
    (item) =>
      isChosen(item) ||
      (item.attribute("configuration") === undefined && !replaced.has(item.readText("InstanceID") ?? "")),
  );
}

const appliesToConfiguration = (element: OvfElement, configuration: string | undefined): boolean =>
  configuration !== undefined &&
  element.attribute("configuration")?.trim().split(/\s+/).includes(configuration) === true;

function findController(items: readonly OvfElement[], disk: OvfElement | undefined): DiskController | undefined {
  const parent = disk?.readText("Parent");
  const controller = parent === undefined ? undefined : items.find((item) => item.readText("InstanceID") === parent);
  if (controller === undefined) {
    return undefined;
  }
  const subtype = controller.readText("ResourceSubType") ?? "";
  if (/virtio/i.test(subtype)) {
    return "virtio-scsi";
  }
  // NVMe has the same type as SATA.
  return controller.readText("ResourceType") === RESOURCE.otherStorage && !/nvme/i.test(subtype) ? "sata" : "another";
}

function listDisks(
  envelope: OvfElement,
  items: readonly OvfElement[],
  configuration: string | undefined,
): readonly OvfDisk[] {
  if (items.length === 0 || items.length > DISKS_MAX) {
    throw new ImageFailure("FormatRefused", `the OVF's VM has ${items.length} disks; 1 to ${DISKS_MAX} are supported`);
  }
  return items.map((item) => findDisk(envelope, item.readText("HostResource") ?? "", configuration));
}

/**
 * `ovf:/disk/ID` names a Disk, whose fileRef names a File, whose href is a file of the archive. Some write `ovf://disk/ID`, which
 * VMware and VirtualBox read as well.
 */
function findDisk(envelope: OvfElement, resource: string, configuration: string | undefined): OvfDisk {
  const [, kind, id = ""] = /^(?:ovf:)?\/{1,2}(disk|file)\/(.{1,255})$/.exec(resource) ?? [];
  const disk = kind === "disk" ? findById(envelope, "DiskSection", "diskId", id) : undefined;
  if (disk === undefined) {
    return findDiskFile(envelope, kind === "file" ? id : "", resource);
  }
  if (disk.attribute("parentRef") !== undefined) {
    throw new ImageFailure(
      "RefersToFiles",
      `disk ${id} of the OVF is a layer over another; consolidate its snapshots first`,
    );
  }
  const fileId = disk.attribute("fileRef") ?? "";
  return fileId === ""
    ? { tag: "blank", name: id, bytes: readCapacity(envelope, disk, configuration) }
    : findDiskFile(envelope, fileId, resource);
}

function findDiskFile(envelope: OvfElement, fileId: string, resource: string): OvfDisk {
  const file = findById(envelope, "References", "id", fileId);
  const href = file?.attribute("href");
  if (file === undefined || href === undefined) {
    throw new ImageFailure(
      "Damaged",
      `the OVF's VM has a disk ${JSON.stringify(resource.slice(0, 80))} without a file`,
    ).withSubcode("NoDiskFile");
  }
  assertPlainFile(file, href);
  return { tag: "file", file: href };
}

function assertPlainFile(file: OvfElement, href: string): void {
  const compression = file.attribute("compression") ?? "identity";
  const remedy = "and import that, with --name and --memory";
  if (compression !== "" && compression !== "identity") {
    const command =
      compression === "gzip" ? `tar xOf FILE.ova '${href}' | gunzip > disk` : "unpack it from the archive";
    throw new ImageFailure(
      "FormatRefused",
      `${href} is compressed (${compression}): decompress it (${command}) ${remedy}`,
    );
  }
  if (file.attribute("chunkSize") !== undefined) {
    const command = `tar xf FILE.ova; cat '${href}'.* > disk`;
    throw new ImageFailure("FormatRefused", `${href} is split into chunks: join them (${command}) ${remedy}`);
  }
}

function findById(envelope: OvfElement, section: string, attribute: string, id: string): OvfElement | undefined {
  return envelope
    .list(section)
    .flatMap(({ children }) => children)
    .find((each) => each.attribute(attribute) === id);
}

function readCapacity(envelope: OvfElement, disk: OvfElement, configuration: string | undefined): number {
  const stated = disk.attribute("capacity") ?? "";
  const key = /^[$][{](.+)[}]$/.exec(stated)?.[1];
  const capacity = readCount(key === undefined ? stated : readProperty(envelope, key, configuration));
  const unit = parseUnit(disk.attribute("capacityAllocationUnits") ?? "byte");
  if (capacity === undefined || unit === undefined) {
    throw new ImageFailure("Damaged", `the OVF's blank disk ${disk.attribute("diskId") ?? ""} has no size`).withSubcode(
      "NoSize",
    );
  }
  return capacity * unit;
}

/** Reads a property's default value: that of the configuration, else the general one. */
function readProperty(envelope: OvfElement, key: string, configuration: string | undefined): string | undefined {
  const property = envelope.listAll("Property").find((each) => each.attribute("key") === key);
  const chosen = property?.list("Value").find((value) => appliesToConfiguration(value, configuration));
  return (chosen ?? property)?.attribute("value");
}

const readCount = (text: string | undefined): number | undefined =>
  text !== undefined && /^[0-9]{1,15}$/.test(text) && Number(text) > 0 ? Number(text) : undefined;

function readMemory(item: OvfElement): number | undefined {
  const quantity = readCount(item.readText("VirtualQuantity"));
  const unit = parseUnit(item.readText("AllocationUnits") ?? "byte * 2^20");
  return quantity === undefined || unit === undefined ? undefined : quantity * unit;
}

const NAMED_UNITS: Readonly<Record<string, number>> = {
  byte: 1,
  bytes: 1,
  kilobytes: 2 ** 10,
  kb: 2 ** 10,
  megabytes: 2 ** 20,
  mb: 2 ** 20,
  gigabytes: 2 ** 30,
  gb: 2 ** 30,
  terabytes: 2 ** 40,
  tb: 2 ** 40,
};

/** Returns the size of a unit in bytes. DSP0004 writes `byte * 2^20`; older writers say MegaBytes. */
function parseUnit(unit: string): number | undefined {
  const [, base, exponent] = /^bytes?\s*\*\s*(2|10)\s*\^\s*([0-9]{1,2})$/i.exec(unit.trim()) ?? [];
  return base === undefined ? NAMED_UNITS[unit.trim().toLowerCase()] : Number(base) ** Number(exponent);
}

/** VMware's `<vmw:Config vmw:key="firmware" vmw:value="efi"/>`. */
const listVmwareFirmware = (section: OvfElement): readonly string[] =>
  section.children
    .filter((element) => /Config$/.test(element.name) && element.attribute("key") === "firmware")
    .flatMap((element) => element.attribute("value") ?? []);

/** VirtualBox's own description of the machine: `<Firmware type="EFI"/>`, also EFI32, EFI64 and EFIDUAL. */
const listVirtualBoxFirmware = (machine: OvfElement): readonly string[] =>
  machine
    .list("Machine")
    .flatMap((own) => own.listAll("Firmware"))
    .flatMap((firmware) => firmware.attribute("type") ?? []);

/** VMware names the OS in an attribute, VirtualBox in an element, and both in a description. */
const isWindows = (machine: OvfElement): boolean =>
  machine
    .list("OperatingSystemSection")
    .flatMap((section) => [
      section.attribute("osType"),
      ...["OSType", "Description", "Info"].map((name) => section.readText(name)),
    ])
    .some((osName) => /^(microsoft )?win(dows|net|xp|vista|[0-9])/i.test(osName ?? ""));
