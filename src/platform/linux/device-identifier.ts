/** The persistent identifier of a block device, from sysfs. Unlike the device's name and number, it survives a reboot. */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";

/** Of the device mapper (LVM, multipath), MD RAID, NVMe, SCSI, virtio and loop devices. */
const ATTRIBUTES = ["dm/uuid", "md/uuid", "wwid", "device/wwid", "serial", "loop/backing_file"];

/**
 * The iSCSI target tgt derives these from the number of the target, also if multipath wraps them. Longhorn takes the lowest free
 * number at each attachment, so its volumes swap them in a reboot.
 */
const NUMBERED_BY_TGT = /60{16}e0{6}[0-9a-f]{8}$|^t10[.]IET +[0-9a-f]{8}\b/;

const readAttribute = async (path: string): Promise<string> => (await readFile(path, "utf8").catch(() => "")).trim();

/** `rdev` is the device number as stat returns it. Undefined if the driver reports no persistent identifier. */
export async function readDeviceIdentifier(rdev: bigint, sysfs = "/sys"): Promise<string | undefined> {
  const [major, minor] = [(rdev >> 8n) & 0xfffn, (rdev & 0xffn) | ((rdev >> 12n) & 0xfff00n)];
  const directory = `${sysfs}/dev/block/${String(major)}:${String(minor)}`;
  const partition = await readAttribute(`${directory}/partition`);
  for (const attribute of ATTRIBUTES) {
    // The kernel has to resolve "..", because the directory is a link.
    const value = await readAttribute(`${directory}/${partition === "" ? "" : "../"}${attribute}`);
    if (value !== "") {
      const digest = createHash("sha256").update(`${value} ${partition}`).digest("hex");
      return NUMBERED_BY_TGT.test(value) ? undefined : digest.slice(0, 16);
    }
  }
  return undefined;
}
