/**
 * Machine inventory of a QEMU: version, RAM blocks, disks, NICs, and the blockers that prevent protection.
 *
 * RAM blocks come from HMP's `info ramblock`, which has no QMP equivalent: name, page size, offset (ram_addr_t), used
 * and total size, and since QEMU 8 the host address.
 *
 * All blocks must be copied, including ROMs. A QEMU that waits for a migration leaves pc.bios and others empty. Without
 * them a VM runs after a failover, but hangs at its next reboot (tested). QEMU writes the ACPI tables (`/rom@etc/...`)
 * when the firmware requests them after PCI setup. The pflash with the UEFI variables is a drive but has no mirror
 * (see firmware-files.ts): QEMU writes the whole block to its file when a loaded VM starts.
 * Only a read-only pflash is skipped, because QEMU reads it from its drive.
 *
 * A blocker is anything that a checkpoint would silently get wrong: memory written by other processes, state that QEMU
 * cannot save, or disks that a raw copy does not cover. All are reported together.
 */
import { type MachineCpu, readCpu, readMissingCpuFeatures } from "./machine-cpu.ts";
import type { BlockDevice, QmpCommander, RunState } from "./qmp-commands.ts";
import type { QmpClient } from "./qmp-client.ts";
import { QmpFailure } from "./qmp-failure.ts";

export type ListedRamBlock = {
  readonly name: string;
  /** Its ram_addr_t: blocks were allocated in this order, where none was freed since. */
  readonly offset: number;
  readonly bytes: number;
  readonly usedBytes: number;
  /** The block's address in QEMU's address space, if QEMU reports it. */
  readonly address: bigint | undefined;
  /** True for the content of a read-only drive that both replicas have. It is not copied. */
  readonly isConstant: boolean;
};
export type MachineDisk = {
  /** Its -drive name or node name, as passed to blockdev-mirror. */
  readonly device: string;
  readonly node: string;
  readonly qdev: string;
  readonly driver: string;
  readonly path: string;
  readonly bytes: number;
  readonly isReadOnly: boolean;
  /** QEMU bypasses the page cache. */
  readonly isDirect: boolean;
  /** The disk is a pflash, which is copied with the RAM block of the same name. */
  readonly isFirmware: boolean;
};
export type MachineNic = {
  readonly netdev: string;
  readonly type: string;
  readonly queues: number;
  /** The MAC address of the NIC that this netdev serves. */
  readonly mac: string | undefined;
  /** QEMU's descriptor for a tap's first queue. A tap that was given by name has `interfaceName` instead. */
  readonly fd: number | undefined;
  readonly interfaceName: string | undefined;
};
export type MachineDevice = { readonly path: string; readonly model: string };
export type Machine = {
  readonly qemuVersion: string;
  readonly type: string;
  readonly runState: RunState;
  readonly vcpus: number;
  /** Undefined for a machine without CPUs. */
  readonly cpu: MachineCpu | undefined;
  readonly missingCpuFeatures: readonly string[];
  readonly ramBlocks: readonly ListedRamBlock[];
  readonly disks: readonly MachineDisk[];
  readonly nics: readonly MachineNic[];
  /** The devices that QEMU was started with, and those plugged in since. */
  readonly devices: readonly MachineDevice[];
  /** All blockers except those that depend on the output buffering method; see `listMachineBlockers`. */
  readonly blockers: readonly MachineBlocker[];
};
export type MachineBlocker = {
  readonly code:
    | "CommandMissing"
    | "DeviceWritesMemoryFromOutside"
    | "DeviceIsOfTheHost"
    | "DeviceStateIsElsewhere"
    | "MemoryHotplug"
    | "MigrationBlocked"
    | "DiskNotRaw"
    | "MultiqueueNeedsTheShim"
    | "VhostInUse";
  /** The problem and its fix. */
  readonly message: string;
};

const COMMANDS = ["xen-save-devices-state", "blockdev-mirror", "blockdev-add", "migrate-incoming"] as const;
const FIRMWARE_QDEV = /^[/]machine[/](system[.]flash\d+)$/;
/** Protocol drivers whose bytes are the disk's bytes. */
const RAW_DRIVERS = new Set(["raw", "file", "host_device"]);
/** Drivers that let hardware or another process write guest memory, bypassing QEMU's page table. */
const BYPASSING_DRIVERS =
  /^(nvme|nvme-io_uring|virtio-blk-v[a-z-]+):|"driver": *"(nvme|nvme-io_uring|virtio-blk-v[a-z-]+)"/;

export async function readMachine(qmp: QmpClient): Promise<Machine> {
  const { status } = await qmp.execute("query-status", {});
  const cpus = await qmp.execute("query-cpus-fast", {});
  const blockDevices = await qmp.execute("query-block", {});
  const disks = parseDisks(blockDevices);
  const ramText = await qmp.execute("human-monitor-command", { "command-line": "info ramblock" });
  const nics = parseNics(await qmp.execute("human-monitor-command", { "command-line": "info network" }));
  const devices = await readDevices(qmp);
  const { major, minor, micro } = qmp.version;
  return {
    qemuVersion: `${major}.${minor}.${micro}`,
    type: await readMachineType(qmp),
    runState: status,
    vcpus: cpus.length,
    cpu: await readCpu(qmp),
    missingCpuFeatures: await readMissingCpuFeatures(qmp, cpus[0]?.["qom-path"]),
    ramBlocks: parseRamBlocks(ramText, disks),
    disks,
    nics,
    devices,
    blockers: [
      ...(await listMissingCommands(qmp)),
      ...(await listDeviceBlockers(qmp, devices)),
      ...listNicBlockers(nics),
      ...(await listMigrationBlockers(qmp, status)),
      ...listDiskBlockers(disks),
    ],
  };
}

/** Returns all blockers. Without the shim QEMU's own queues hold the output, which adds some. */
export function listMachineBlockers(
  machine: Machine,
  options: { readonly hasShim: boolean },
): readonly MachineBlocker[] {
  if (options.hasShim) {
    return machine.blockers;
  }
  const multiqueue = machine.nics
    .filter(({ queues }) => queues > 1)
    .map(({ netdev, queues }): MachineBlocker => ({
      code: "MultiqueueNeedsTheShim",
      message: `${netdev} has ${queues} queues, but QEMU's filters support only one: start QEMU with the twinrun shim, or use queues=1`,
    }));
  return [...machine.blockers, ...multiqueue];
}

/** `disks` tells which pflash cannot be written. */
export function parseRamBlocks(text: string, disks: readonly MachineDisk[]): readonly ListedRamBlock[] {
  const readOnlyFirmware = new Set(
    disks.flatMap(({ qdev, isReadOnly }) => (isReadOnly ? [FIRMWARE_QDEV.exec(qdev)?.[1]] : [])),
  );
  const [heading, ...lines] = text.split("\n").filter((line) => line.trim() !== "");
  if (heading?.includes("Block Name") !== true) {
    throw QmpFailure.malformed("info ramblock has no heading");
  }
  return lines.map((line) => {
    // The name starts with a device id and may contain spaces, so it extends up to the page size.
    const fields = /^\s*(.+?)\s+\d+ [KMG]iB\s+(0x\S+)\s+(0x\S+)\s+(0x\S+)(?:\s+(0x\S+)\s+(?:ro|rw))?\s*$/.exec(line);
    const [, name, offset, usedBytes, bytes, address] = fields ?? [];
    if (name === undefined) {
      throw QmpFailure.malformed(`info ramblock has the line "${line.trim()}"`);
    }
    return {
      name,
      offset: Number(offset),
      bytes: Number(bytes),
      usedBytes: Number(usedBytes),
      address: address === undefined ? undefined : BigInt(address),
      isConstant: readOnlyFirmware.has(name),
    };
  });
}

export function parseDisks(devices: readonly BlockDevice[]): readonly MachineDisk[] {
  return devices.flatMap(({ device, qdev = "", inserted }) => {
    if (inserted === undefined) {
      return []; // An empty drive.
    }
    const node = inserted["node-name"] ?? "";
    return [
      {
        device: device === "" ? node : device,
        node,
        qdev,
        driver: inserted.drv,
        path: inserted.file,
        bytes: inserted.image["virtual-size"],
        isReadOnly: inserted.ro,
        isDirect: inserted.cache?.direct ?? false,
        isFirmware: FIRMWARE_QDEV.test(qdev),
      },
    ];
  });
}

const NET_CLIENT = /^\s*(?:\\ )?(\S+): index=\d+,type=([a-z-]+)(.*)$/gm;

/** `info network`: one line for each queue, those of a NIC's peer begin with a backslash. */
export function parseNics(text: string): readonly MachineNic[] {
  const nics = new Map<string, MachineNic>();
  let mac: string | undefined;
  for (const [, netdev = "", type = "", rest = ""] of text.matchAll(NET_CLIENT)) {
    if (type === "nic") {
      mac = /macaddr=([0-9a-f:]{17})/.exec(rest)?.[1];
      continue;
    }
    const first = nics.get(netdev) ?? { netdev, type, queues: 0, mac, ...parseTap(rest) };
    nics.set(netdev, { ...first, queues: first.queues + 1 });
  }
  return [...nics.values()];
}

function parseTap(description: string): Pick<MachineNic, "fd" | "interfaceName"> {
  const fd = /\bfd=(\d+)/.exec(description)?.[1];
  return { fd: fd === undefined ? undefined : Number(fd), interfaceName: /\bifname=([^,]+)/.exec(description)?.[1] };
}

async function listMissingCommands(qmp: QmpClient): Promise<readonly MachineBlocker[]> {
  const blockers: MachineBlocker[] = [];
  for (const command of COMMANDS) {
    if (!(await qmp.hasCommand(command))) {
      blockers.push({ code: "CommandMissing", message: QmpFailure.commandMissing(command).message });
    }
  }
  return blockers;
}

/** Lists the devices. QEMU has an event only for unplugging, so nothing reports a device that is plugged in. */
export async function readDevices(qmp: QmpCommander): Promise<readonly MachineDevice[]> {
  const devices: MachineDevice[] = [];
  for (const parent of ["/machine/peripheral", "/machine/peripheral-anon"]) {
    for (const { name, type } of await qmp.execute("qom-list", { path: parent })) {
      const model = /^child<(.+)>$/.exec(type)?.[1];
      if (model !== undefined) {
        devices.push({ path: `${parent}/${name}`, model });
      }
    }
  }
  return devices;
}

/** Describes the plugged and unplugged devices; undefined if there are none. */
export function formatDeviceChange(
  before: readonly MachineDevice[],
  after: readonly MachineDevice[],
): string | undefined {
  const listDifference = (
    candidates: readonly MachineDevice[],
    baseline: readonly MachineDevice[],
  ): readonly string[] =>
    candidates
      .filter(({ path, model }) => !baseline.some((other) => other.path === path && other.model === model))
      .map(({ path, model }) => `${model} ${path.slice(path.lastIndexOf("/") + 1)}`);
  const parts = [
    { devices: listDifference(after, before), action: "plugged in" },
    { devices: listDifference(before, after), action: "unplugged" },
  ];
  const changes = parts
    .filter(({ devices }) => devices.length > 0)
    .map(({ devices, action }) => `${devices.join(", ")} was ${action}`);
  return changes.length === 0 ? undefined : changes.join(", ");
}

/** Sorted device counts by model. They must match between replicas, regardless of device names. */
export function countModels(devices: readonly MachineDevice[]): readonly { model: string; count: number }[] {
  const models = devices.map(({ model }) => model).sort();
  return [...new Set(models)].map((model) => ({ model, count: models.filter((other) => other === model).length }));
}

async function listDeviceBlockers(
  qmp: QmpClient,
  devices: readonly MachineDevice[],
): Promise<readonly MachineBlocker[]> {
  const blockers: MachineBlocker[] = [];
  for (const device of devices) {
    blockers.push(...evaluateDevice(device), ...(await listVhostBlockers(qmp, device.path, device.model)));
  }
  return blockers;
}

type DeviceRule = { readonly models: RegExp; readonly code: MachineBlocker["code"]; readonly message: string };

/** Devices that block protection in any configuration. */
const DEVICE_RULES: readonly DeviceRule[] = [
  {
    models: /^vhost-user-|^vhost-vdpa|^vhost-scsi|^ivshmem|^pvrdma$/,
    code: "DeviceWritesMemoryFromOutside",
    message:
      "another process or hardware makes untracked writes to the VM's memory; use a virtio device that QEMU emulates",
  },
  {
    models: /^vfio-|^usb-host$|^u2f-passthru$|^vhost-vsock|^scsi-(generic|block)$/,
    code: "DeviceIsOfTheHost",
    message: "it is host hardware and cannot fail over; remove it",
  },
  {
    models: /^virtio-9p/,
    code: "DeviceIsOfTheHost",
    message: "its files are on this host and cannot fail over; use a disk or a network file server",
  },
  {
    models: /^virtio-pmem|^nvdimm$/,
    code: "DeviceStateIsElsewhere",
    message: "its content is stored in a file that is not replicated; use a disk",
  },
  {
    // QEMU 11.1 can migrate it. But its save cancels queued work, and writes to memory after the pages were copied.
    models: /^nvme$/,
    code: "MigrationBlocked",
    message: "an emulated NVMe controller cannot be saved while the VM continues; use a virtio, SCSI or SATA disk",
  },
  {
    models: /^virtio-mem/,
    code: "MemoryHotplug",
    message: "it hotplugs memory; give the VM all its memory at startup",
  },
];

export function evaluateDevice({ path, model }: MachineDevice): readonly MachineBlocker[] {
  const name = path.slice(path.lastIndexOf("/") + 1);
  return DEVICE_RULES.filter(({ models }) => models.test(model)).map(({ code, message }) => ({
    code,
    message: `${model} ${name}: ${message}`,
  }));
}

/** Checks the netdevs, because the NIC of a vhost-user or vDPA netdev looks ordinary. */
export function listNicBlockers(nics: readonly MachineNic[]): readonly MachineBlocker[] {
  return nics
    .filter(({ type }) => /^vhost-(user|vdpa)$/.test(type))
    .map(({ netdev, type }) => ({
      code: "DeviceWritesMemoryFromOutside",
      message: `${netdev} is served outside of QEMU (${type}), so its writes to the VM's memory are not tracked; use a tap`,
    }));
}

/** Queries the running device, because no property of the NIC or its netdev shows that the kernel serves its rings. */
async function listVhostBlockers(qmp: QmpClient, path: string, device: string): Promise<readonly MachineBlocker[]> {
  if (!device.startsWith("virtio-net")) {
    return [];
  }
  const status = await isVhostStarted(qmp, `${path}/virtio-backend`);
  return status
    ? [
        {
          code: "VhostInUse",
          message: `${path} uses vhost, whose writes to the VM's memory are not tracked; set vhost=off on its netdev`,
        },
      ]
    : [];
}

async function isVhostStarted(qmp: QmpClient, path: string): Promise<boolean> {
  if (!(await qmp.hasCommand("x-query-virtio-status"))) {
    return false;
  }
  const status = await qmp.execute("x-query-virtio-status", { path });
  return status["vhost-started"] === true;
}

async function listMigrationBlockers(qmp: QmpClient, status: RunState): Promise<readonly MachineBlocker[]> {
  if (status === "inmigrate") {
    return [];
  }
  const info = await qmp.execute("query-migrate", {});
  return (info["blocked-reasons"] ?? []).map((reason) => ({
    code: "MigrationBlocked",
    message: `QEMU cannot save this VM's state: ${reason}`,
  }));
}

export function listDiskBlockers(disks: readonly MachineDisk[]): readonly MachineBlocker[] {
  const bypassing = disks
    .filter(({ path }) => BYPASSING_DRIVERS.test(path))
    .map(({ device, path }): MachineBlocker => ({
      code: "DeviceWritesMemoryFromOutside",
      message: `disk ${device} (${path}) bypasses QEMU, so its writes to the VM's memory are not tracked; attach it as a block device of the host`,
    }));
  const notRaw = disks
    .filter(({ driver, isReadOnly, isFirmware }) => !isReadOnly && !isFirmware && !RAW_DRIVERS.has(driver))
    .map(({ device, driver, path }): MachineBlocker => ({
      code: "DiskNotRaw",
      message: `disk ${device} (${path}) is ${driver}; only raw images and block devices can be protected: put it on a volume`,
    }));
  return [...bypassing, ...notRaw];
}

/** The machine type with its version, such as pc-q35-7.2. */
export async function readMachineType(qmp: QmpCommander): Promise<string> {
  const type = await qmp.execute("qom-get", { path: "/machine", property: "type" });
  if (typeof type !== "string") {
    throw QmpFailure.malformed("the machine's type is not a string");
  }
  return type.replace(/-machine$/, "");
}
