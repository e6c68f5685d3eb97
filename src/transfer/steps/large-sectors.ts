/** Disks that are partitioned for 4 KiB logical sectors (4Kn). With the usual 512 bytes, the VM would find no partitions. */
import { CliFailure } from "../../lib/cli-failure.ts";
import { type Json, readObjects, readPath, readText } from "../../lib/json-merge.ts";

export const LARGE_SECTOR_BYTES = 4096;

/** Returns the item of `domain.devices.disks` with that sector size. Throws Refused if the VM could not use the disk. */
export function withLargeSectors(disk: Json, isBootedByBios: boolean): Json {
  const refuse = (reason: string): CliFailure =>
    new CliFailure(
      "Refused",
      `${readText(disk, "name") ?? ""} is partitioned for sectors of 4 KiB, ${reason}, ` +
        `or copy its files to a disk with sectors of 512 bytes`,
    );
  if (readText(disk, "disk", "bus") === "sata") {
    throw refuse("which SATA does not offer: add --disk-bus virtio if the guest OS has virtio drivers");
  }
  if (isBootedByBios) {
    throw refuse("from which a BIOS cannot boot: name the boot disk first, add --firmware efi");
  }
  return { ...disk, blockSize: { custom: { logical: LARGE_SECTOR_BYTES, physical: LARGE_SECTOR_BYTES } } };
}

export const describeLargeSectors = (instance: Json): readonly string[] =>
  readObjects(instance, "domain", "devices", "disks")
    .filter((disk) => readPath(disk, "blockSize", "custom", "logical") === LARGE_SECTOR_BYTES)
    .map((disk) => `${readText(disk, "name") ?? ""} has sectors of 4 KiB`);
