/**
 * Validation of a libvirt domain for protection. It reports all blockers at once, before the guest boots. The engine
 * checks the running QEMU again (src/platform/qemu/machine.ts uses the same codes).
 *
 * Multiqueue NICs are supported: the shim buffers the output of every queue.
 */
import { findChild, listChildren, readAttribute, type XmlElement } from "../../lib/xml-document.ts";

export type DomainBlocker = {
  readonly code:
    | "DeviceWritesMemoryFromOutside"
    | "DeviceIsOfTheHost"
    | "StateCannotBeSaved"
    | "DiskNotRaw"
    | "DiskIsShared"
    | "OutputCannotBeHeld"
    | "MemoryHotplug"
    | "MemoryEncrypted";
  /** Human-readable cause and remedy. */
  readonly message: string;
};

/** KubeVirt's directories for emptyDisk images and for the backing images of containerDisks. */
const EMPTY_DISKS = "/var/run/libvirt/empty-disks/";
const CONTAINER_DISKS = "/var/run/kubevirt/container-disks/";

export function listDomainBlockers(domain: XmlElement): readonly DomainBlocker[] {
  const devices = findChild(domain, "devices")?.children ?? [];
  return [...listMachineBlockers(domain), ...devices.flatMap((device) => listDeviceBlockers(device))];
}

function listMachineBlockers(domain: XmlElement): readonly DomainBlocker[] {
  const blockers: DomainBlocker[] = [];
  if (findChild(domain, "launchSecurity") !== undefined) {
    const message = "the memory is encrypted (launchSecurity) and cannot be copied; remove it";
    blockers.push({ code: "MemoryEncrypted", message });
  }
  if (readAttribute(findChild(findChild(domain, "features"), "hyperv"), "mode") === "passthrough") {
    const message = "QEMU cannot save a VM that has all Hyper-V features of its node; remove hypervPassthrough";
    blockers.push({ code: "StateCannotBeSaved", message });
  }
  return blockers;
}

function listDeviceBlockers(device: XmlElement): readonly DomainBlocker[] {
  const name = nameOf(device);
  switch (device.name) {
    case "interface":
      return listInterfaceBlockers(readAttribute(device, "type") ?? "no type", name);
    case "disk":
      return listDiskBlockers(device, name);
    case "tpm":
      return readAttribute(findChild(device, "backend"), "type") === "emulator" ? [] : [hostDeviceBlocker(name)];
    case "video":
      return listVideoBlockers(device, name);
    default: {
      const refuse = REFUSED_DEVICES.get(device.name);
      return refuse === undefined ? [] : [refuse(name)];
    }
  }
}

function listVideoBlockers(video: XmlElement, name: string): readonly DomainBlocker[] {
  const driver = readAttribute(findChild(video, "driver"), "name");
  return driver === "vhostuser"
    ? [externalWriterBlocker(`${name} is rendered outside of QEMU`, "use a built-in QEMU video device")]
    : [];
}

function listInterfaceBlockers(type: string, name: string): readonly DomainBlocker[] {
  switch (type) {
    case "ethernet":
    case "bridge":
      return [];
    case "vhostuser":
    case "vdpa":
      return [
        externalWriterBlocker(`${name} (${type}) is served outside of QEMU`, "use a bridge, masquerade or tap binding"),
      ];
    case "hostdev":
      return [hostDeviceBlocker(name)];
    default: {
      const message = `${name} (${type}) is not a tap device, so its output cannot be buffered; use a bridge binding`;
      return [{ code: "OutputCannotBeHeld", message }];
    }
  }
}

function listDiskBlockers(disk: XmlElement, name: string): readonly DomainBlocker[] {
  const type = readAttribute(disk, "type") ?? "";
  const device = readAttribute(disk, "device") ?? "disk";
  if (/^vhost/.test(type)) {
    return [
      externalWriterBlocker(
        `${name} (${type}) is served outside of QEMU`,
        "use a volume with a raw image or block device",
      ),
    ];
  }
  if (device === "lun") {
    return [hostDeviceBlocker(name)];
  }
  if (device === "cdrom" || findChild(disk, "readonly") !== undefined) {
    return [];
  }
  if (findChild(disk, "shareable") !== undefined) {
    return [{ code: "DiskIsShared", message: `${name} is shared with other VMs; give this one a disk of its own` }];
  }
  return listFormatBlockers(disk, name);
}

function listFormatBlockers(disk: XmlElement, name: string): readonly DomainBlocker[] {
  const format = readAttribute(findChild(disk, "driver"), "type") ?? "raw";
  // For changed block tracking, KubeVirt puts an overlay on top of the volume, which becomes its data store.
  const remedy =
    findChild(findChild(disk, "source"), "dataStore") === undefined
      ? "put it on a volume (PVC)"
      : "exclude the VM from KubeVirt's changed block tracking (changedBlockTrackingLabelSelectors)";
  const message = `${name} is ${format}; only raw images and block devices can be protected: ${remedy}`;
  return format === "raw" || isPodImage(disk) ? [] : [{ code: "DiskNotRaw", message }];
}

/** A containerDisk or emptyDisk: the engine converts it to raw before the guest runs. */
function isPodImage(disk: XmlElement): boolean {
  const fileOf = (element: XmlElement | undefined): string => readAttribute(findChild(element, "source"), "file") ?? "";
  return fileOf(disk).startsWith(EMPTY_DISKS) || fileOf(findChild(disk, "backingStore")).startsWith(CONTAINER_DISKS);
}

const externalWriterBlocker = (description: string, remedy: string): DomainBlocker => ({
  code: "DeviceWritesMemoryFromOutside",
  message: `${description}, by a process whose writes to VM memory cannot be tracked; ${remedy}`,
});

const hostDeviceBlocker = (name: string): DomainBlocker => ({
  code: "DeviceIsOfTheHost",
  message: `${name} is a host device and cannot fail over; remove it`,
});

/** Devices that are refused in any configuration. */
const REFUSED_DEVICES: ReadonlyMap<string, (name: string) => DomainBlocker> = new Map([
  [
    "filesystem",
    (name) => externalWriterBlocker(`${name} is shared with the host or served by virtiofsd`, "use a disk"),
  ],
  ["vsock", (name) => externalWriterBlocker(`${name} is served by the host's kernel`, "remove it")],
  ["shmem", (name) => externalWriterBlocker(`${name} is memory shared with other processes`, "remove it")],
  ["hostdev", hostDeviceBlocker],
  [
    "memory",
    (name) => ({
      code: "MemoryHotplug",
      message: `${name} is hotpluggable; give the VM all its memory at boot (memory.maxGuest = memory.guest)`,
    }),
  ],
]);

/** The name of a device as in the VMI, such as `disk rootdisk`. User-defined libvirt aliases begin with ua-. */
function nameOf(device: XmlElement): string {
  const alias = readAttribute(listChildren(device, "alias")[0], "name");
  const target = readAttribute(findChild(device, "target"), "dev");
  const name = alias?.replace(/^ua-/, "") ?? target;
  return name === undefined ? device.name : `${device.name} ${name}`;
}
