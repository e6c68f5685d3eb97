/**
 * Validation of a libvirt domain for protection. It reports all blockers at once, before the guest boots. The engine
 * checks the running QEMU again (src/platform/qemu/machine.ts uses the same codes).
 *
 * Multiqueue NICs are supported: the shim buffers the output of every queue.
 */
import { findChild, listChildren, readAttribute, type XmlElement } from "../../lib/xml-document.ts";

export type DomainObstacle = {
  readonly code:
    | "DeviceWritesMemoryFromOutside"
    | "DeviceIsOfTheHost"
    | "DeviceStateIsElsewhere"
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

export function listDomainObstacles(domain: XmlElement): readonly DomainObstacle[] {
  const devices = findChild(domain, "devices")?.children ?? [];
  return [...listMemoryObstacles(domain), ...devices.flatMap((device) => listDeviceObstacles(device))];
}

function listMemoryObstacles(domain: XmlElement): readonly DomainObstacle[] {
  const obstacles: DomainObstacle[] = [];
  if (findChild(domain, "launchSecurity") !== undefined) {
    const message = "the memory is encrypted (launchSecurity) and cannot be copied; remove it";
    obstacles.push({ code: "MemoryEncrypted", message });
  }
  return obstacles;
}

function listDeviceObstacles(device: XmlElement): readonly DomainObstacle[] {
  const name = nameOf(device);
  switch (device.name) {
    case "interface":
      return listInterfaceObstacles(readAttribute(device, "type") ?? "no type", name);
    case "disk":
      return listDiskObstacles(device, name);
    case "video":
      return listVideoObstacles(device, name);
    default: {
      const refuse = REFUSED_DEVICES.get(device.name);
      return refuse === undefined ? [] : [refuse(name)];
    }
  }
}

function listVideoObstacles(video: XmlElement, name: string): readonly DomainObstacle[] {
  const driver = readAttribute(findChild(video, "driver"), "name");
  return driver === "vhostuser"
    ? [writesMemory(`${name} is rendered outside of QEMU`, "use a built-in QEMU video device")]
    : [];
}

function listInterfaceObstacles(type: string, name: string): readonly DomainObstacle[] {
  switch (type) {
    case "ethernet":
    case "bridge":
      return [];
    case "vhostuser":
    case "vdpa":
      return [writesMemory(`${name} (${type}) is served outside of QEMU`, "use a bridge, masquerade or tap binding")];
    case "hostdev":
      return [isOfHost(name)];
    default: {
      const message = `${name} (${type}) is not a tap device, so its output cannot be buffered; use a bridge binding`;
      return [{ code: "OutputCannotBeHeld", message }];
    }
  }
}

function listDiskObstacles(disk: XmlElement, name: string): readonly DomainObstacle[] {
  const type = readAttribute(disk, "type") ?? "";
  const device = readAttribute(disk, "device") ?? "disk";
  if (/^vhost/.test(type)) {
    return [
      writesMemory(`${name} (${type}) is served outside of QEMU`, "use a volume with a raw image or block device"),
    ];
  }
  if (device === "lun") {
    return [isOfHost(name)];
  }
  if (device === "cdrom" || findChild(disk, "readonly") !== undefined) {
    return [];
  }
  if (findChild(disk, "shareable") !== undefined) {
    return [{ code: "DiskIsShared", message: `${name} is shared with other VMs; give this one a disk of its own` }];
  }
  return listFormatObstacles(disk, name);
}

function listFormatObstacles(disk: XmlElement, name: string): readonly DomainObstacle[] {
  const format = readAttribute(findChild(disk, "driver"), "type") ?? "raw";
  const message = `${name} is ${format}; only raw images and block devices can be protected: put it on a volume (PVC)`;
  return format === "raw" || isPodImage(disk) ? [] : [{ code: "DiskNotRaw", message }];
}

/** A containerDisk or emptyDisk: the engine converts it to raw before the guest runs. */
function isPodImage(disk: XmlElement): boolean {
  const fileOf = (element: XmlElement | undefined): string => readAttribute(findChild(element, "source"), "file") ?? "";
  return fileOf(disk).startsWith(EMPTY_DISKS) || fileOf(findChild(disk, "backingStore")).startsWith(CONTAINER_DISKS);
}

const writesMemory = (what: string, remedy: string): DomainObstacle => ({
  code: "DeviceWritesMemoryFromOutside",
  message: `${what}, by a process whose writes to VM memory cannot be tracked; ${remedy}`,
});

const isOfHost = (name: string): DomainObstacle => ({
  code: "DeviceIsOfTheHost",
  message: `${name} is a host device and cannot fail over; remove it`,
});

/** Devices that are refused in any configuration. */
const REFUSED_DEVICES: ReadonlyMap<string, (name: string) => DomainObstacle> = new Map([
  ["filesystem", (name) => writesMemory(`${name} is shared with the host or served by virtiofsd`, "use a disk")],
  ["vsock", (name) => writesMemory(`${name} is served by the host's kernel`, "remove it")],
  ["shmem", (name) => writesMemory(`${name} is memory shared with other processes`, "remove it")],
  ["hostdev", isOfHost],
  [
    "tpm",
    (name) => ({
      code: "DeviceStateIsElsewhere",
      message: `${name} keeps its state outside of QEMU, where it cannot be checkpointed; remove the TPM`,
    }),
  ],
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
