import { expect, test } from "@jest/globals";
import { buildPartitionedDisk, type DiskLayout } from "../../../test/fixtures/partitioned-disk.ts";
import { readDiskTraits } from "./traits-reader.ts";

async function describeTraits(disk: Buffer): Promise<string> {
  const header = { format: "raw", virtualBytes: disk.length } as const;
  const found = { name: "disk", location: undefined, header, fileBytes: disk.length, identity: "" };
  const traits = await readDiskTraits(found, (at, bytes) => Promise.resolve(disk.subarray(at, at + bytes)));
  return `${traits?.needsEfi === true ? "efi" : "bios"} ${traits?.isWindows === true ? "windows" : "other"} ${traits?.sectorBytes ?? ""}`;
}

test.each<[string, DiskLayout, string]>([
  ["Windows of generation 2", { gpt: ["efi", "reserved", "ntfs"], hasBootCode: true }, "efi windows 512"],
  ["Windows without a reserved partition", { gpt: ["efi", "ntfs"] }, "efi windows 512"],
  ["Windows of generation 1", { mbr: ["ntfs*", "ntfs"], hasBootCode: true }, "bios windows 512"],
  [
    "Windows that boots from a hybrid MBR",
    { gpt: ["efi", "ntfs"], mbr: ["protective", "ntfs*"], hasBootCode: true },
    "bios windows 512",
  ],
  ["Linux with UEFI", { gpt: ["efi", "linux"] }, "efi other 512"],
  ["Linux with UEFI and an MBR", { mbr: ["efi", "linux"] }, "efi other 512"],
  ["Linux in a basic data partition", { gpt: ["efi", "basicData"] }, "efi other 512"],
  ["Linux with NTFS data", { mbr: ["linux*", "ntfs"], hasBootCode: true }, "bios other 512"],
  ["a cloud image for both firmwares", { gpt: ["biosBoot", "efi", "linux"], hasBootCode: true }, "bios other 512"],
  ["a BIOS boot partition without boot code", { gpt: ["biosBoot", "efi", "linux"] }, "efi other 512"],
  [
    "an MBR over the GPT of an earlier use",
    { gpt: ["efi", "reserved"], mbr: ["linux*"], hasBootCode: true },
    "bios other 512",
  ],
  ["a GPT for 4 KiB sectors", { gpt: ["efi", "linux"], sectorBytes: 4096 }, "efi other 4096"],
  ["an MBR for 4 KiB sectors", { mbr: ["linux"], sectorBytes: 4096 }, "bios other 4096"],
  ["no partitions", { mbr: [] }, "bios other 512"],
])("%s", async (_, layout, expected) => {
  expect(await describeTraits(buildPartitionedDisk(layout))).toBe(expected);
});

test("a table that points beyond the disk, or is cut off, shows nothing", async () => {
  const disk = buildPartitionedDisk({ gpt: ["efi", "ntfs"] });
  expect(await describeTraits(disk.subarray(0, 600))).toBe("bios other 512");
  expect(await describeTraits(disk.fill(0xff, 512 + 72, 512 + 88))).toBe("bios other 512");
});
