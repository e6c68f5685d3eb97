/** The disks of a server and its md arrays, as /sys shows them (the kernel's Documentation/admin-guide/md.rst). */
import { join } from "node:path";
import { countSpareMembers, formatPartName, type PartReading } from "./core/part-readings.ts";
import { findSlot, isSuspended, listSys, readEach, readSysNumber, readSysText, resolveSys } from "./sys-files.ts";

export type LocalDisk = {
  /** Its name in /dev. */
  readonly name: string;
  readonly id: string;
  readonly part: string;
  /** For smartctl, whose own type detection may wake the disk. */
  readonly type: "sat" | "scsi" | "nvme";
  readonly isAsleep: boolean;
  /** A volume of a RAID controller, whose health check does not cover the disks behind it. */
  readonly isLogical: boolean;
  /** The kernel's state of a disk that accepts no requests. */
  readonly offlineState: string | undefined;
};

/** Virtual disks of a hypervisor or cloud have no health data. */
const VIRTUAL_MODELS = /QEMU|VMware|VBOX|Msft|Virtual|Google|nvme_card|Amazon Elastic/i;
/** Disks behind iSCSI, Fibre Channel, USB or virtio are not queried either. */
const REMOTE_TRANSPORTS = /\/(session\d+|rport-[^/]+|usb\d+|virtio\d+)\//;
const CONTROLLER_VENDORS = /^(LSI|AVAGO|BROADCOM|Adaptec|ASR\d|Areca|AMCC|3ware|SMC)/i;
const LOGICAL_MODELS = /LOGICAL|RAID|\bPERC|BOSS|NS204i|\bVD\b|^(MR9\d|RS[23]|RMS\d)/i;
/** A reset takes seconds, and a fault needs two readings, so only a stuck one is reported. */
const OFFLINE_STATES = /^(dead|deleting|resetting|connecting|offline|transport-offline|blocked)/;
/** 2 GiB. EFI and BIOS boot partitions are smaller, and a running node does not need them. */
const BOOT_SECTORS_MAX = 2 ** 22;

const readOfflineState = async (directory: string): Promise<string | undefined> =>
  OFFLINE_STATES.exec((await readSysText(directory, "state")) ?? "")?.[0];

export async function listLocalDisks(root: string): Promise<readonly LocalDisk[]> {
  const scsi = await readEach(await listSys(join(root, "block"), /^sd[a-z]+$/), (name) => readScsiDisk(root, name));
  const nvme = await readEach(await listSys(join(root, "class/nvme")), (name) => readNvmeDisk(root, name));
  return [...scsi, ...nvme];
}

async function readScsiDisk(root: string, name: string): Promise<readonly LocalDisk[]> {
  const device = join(root, "block", name, "device");
  const vendor = (await readSysText(device, "vendor")) ?? "";
  const model = (await readSysText(device, "model")) ?? "";
  if (VIRTUAL_MODELS.test(`${vendor} ${model}`) || REMOTE_TRANSPORTS.test((await resolveSys(device)) ?? "")) {
    return [];
  }
  const id = (await readSysText(device, "wwid")) ?? `${name} ${model}`;
  const part = formatPartName("disk", name, await findSlot(root, device, false));
  return [
    {
      name,
      id,
      part,
      type: vendor === "ATA" ? "sat" : "scsi",
      isAsleep: await isSuspended(device),
      isLogical: CONTROLLER_VENDORS.test(vendor) || LOGICAL_MODELS.test(model),
      offlineState: await readOfflineState(device),
    },
  ];
}

async function readNvmeDisk(root: string, name: string): Promise<readonly LocalDisk[]> {
  const directory = join(root, "class/nvme", name);
  const model = (await readSysText(directory, "model")) ?? "";
  if (VIRTUAL_MODELS.test(model) || (await readSysText(directory, "transport")) !== "pcie") {
    return [];
  }
  const device = join(directory, "device");
  const id = `${model} ${(await readSysText(directory, "serial")) ?? name}`;
  const part = formatPartName("disk", name, await findSlot(root, device, true));
  return [
    {
      name,
      id,
      part,
      type: "nvme",
      isAsleep: await isSuspended(device),
      isLogical: LOGICAL_MODELS.test(model),
      offlineState: await readOfflineState(directory),
    },
  ];
}

/** `sda` of `sda2`, `nvme0` of `nvme0n1p2`. */
const diskOf = (member: string): string => /^(sd[a-z]+|nvme\d+)/.exec(member)?.[0] ?? member;

export async function readArrays(root: string): Promise<readonly PartReading[]> {
  return readEach(await listSys(join(root, "block"), /^md/), async (id): Promise<readonly PartReading[]> => {
    const md = join(root, "block", id, "md");
    const state = await readSysText(md, "array_state");
    if (state === undefined) {
      return [{ kind: "unread", id, part: formatPartName("raid", id) }];
    }
    if (state === "clear" || state === "inactive") {
      return [];
    }
    const members = await readEach(await listSys(md, /^dev-/), async (entry) => {
      const name = entry.slice("dev-".length);
      const isFaulty = (await readSysText(md, entry, "state"))?.split(",").includes("faulty") === true;
      const slot = isFaulty ? await findSlot(root, join(root, "block", diskOf(name), "device"), false) : undefined;
      return [{ name, isFaulty, disk: formatPartName("disk", diskOf(name), slot) }];
    });
    return [
      {
        kind: "raid",
        id,
        part: formatPartName("raid", id),
        level: (await readSysText(md, "level")) ?? "array",
        state,
        // During a reshape the file reads "4 (3)".
        disksCount: Number(/^\d+/.exec((await readSysText(md, "raid_disks")) ?? "")?.[0] ?? members.length),
        missingCount: (await readSysNumber(md, "degraded")) ?? 0,
        isRebuilding: (await readSysText(md, "sync_action")) === "recover",
        members,
      },
    ];
  });
}

/**
 * Returns true if every array with this disk tolerates losing it and the other `failing` disks, or has already dropped it.
 */
export function isCoveredByRaid(disk: string, readings: readonly PartReading[], failing: readonly string[]): boolean {
  const others = failing.filter((name) => name !== disk);
  const verdicts = readings.flatMap((array) => {
    if (array.kind !== "raid") {
      return [];
    }
    const failingMembers = array.members.filter(({ name, isFaulty }) => !isFaulty && others.includes(diskOf(name)));
    return array.members
      .filter(({ name }) => diskOf(name) === disk)
      .map(({ isFaulty }) => isFaulty || countSpareMembers(array) > failingMembers.length);
  });
  return verdicts.length > 0 && verdicts.every(Boolean);
}

/** Returns true if a partition or NVMe namespace of the disk is in use and belongs to no array. */
export async function hasDataOutsideRaid(
  root: string,
  disk: string,
  readings: readonly PartReading[],
): Promise<boolean> {
  const members = readings.flatMap((array) => (array.kind === "raid" ? array.members.map(({ name }) => name) : []));
  const isOutside = (name: string): boolean => !members.includes(name);
  const devices = await listSys(join(root, "block"), new RegExp(`^${disk}(n\\d+)?$`));
  const outside = await readEach(devices.filter(isOutside), async (device) => {
    const directory = join(root, "block", device);
    const partitions = await listSys(directory, new RegExp(`^${device}p?\\d+$`));
    return partitions.length === 0 ? [directory] : partitions.filter(isOutside).map((name) => join(directory, name));
  });
  return (await readEach(outside, async (directory) => [await isInUse(directory)])).includes(true);
}

/** LVM and dm-crypt appear as holders. A file system, swap or a raw volume does not, and shows only by its writes. */
async function isInUse(directory: string): Promise<boolean> {
  if ((await listSys(join(directory, "holders"))).length > 0) {
    return true;
  }
  const writesCount = (await readSysText(directory, "stat"))?.split(/\s+/)[4];
  return writesCount !== "0" && ((await readSysNumber(directory, "size")) ?? 0) > BOOT_SECTORS_MAX;
}
