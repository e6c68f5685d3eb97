import { readFileSync } from "node:fs";
import { expect, test } from "@jest/globals";
import { parse } from "yaml";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { parseAssignments } from "../../../agent/api/assignment-file.ts";
import { deriveMachine } from "./recovered-machine.ts";

const words = (line: string): readonly string[] => line.split(" ");

test("the guest of the sample file is fully described", () => {
  const path = "config/samples/assignments.yaml";
  const [guest] = parseAssignments(parse(readFileSync(path, "utf8")), path);
  expect(deriveMachine(guest?.qemu.args ?? [], guest?.disks.map(({ id }) => id) ?? [])).toEqual({
    machine: {
      processors: 2,
      memoryMiB: 2048,
      firmware: "BIOS",
      chipset: "q35",
      disks: [{ id: "disk0", bus: "virtio" }],
      nics: [{ mac: "52:54:00:00:00:01", model: "virtio" }],
    },
    warnings: [],
  });
});

test("alternative syntax: two dashes, JSON, drives, a boot order, UEFI, QEMU's own defaults", () => {
  const args = [
    ...words("--M pc-i440fx-9.2 -smp sockets=2,cores=4,threads=2 -m size=1.5G,slots=2"),
    ...words("-drive if=pflash,format=raw,file=/usr/share/code.fd -drive if=ide,id=data,file=/a,,b=c.raw"),
    ...["-device", JSON.stringify({ driver: "scsi-hd", drive: "root", bootindex: 1 })],
    ...words("-device e1000e,netdev=n0 -nic tap,model=rtl8139,mac=52:54:00:00:00:02"),
  ];
  expect(deriveMachine(args, ["data", "root"])).toEqual({
    machine: {
      processors: 16,
      memoryMiB: 1536,
      firmware: "UEFI",
      chipset: "pc",
      disks: [
        { id: "root", bus: "scsi" },
        { id: "data", bus: "sata" },
      ],
      nics: [
        { mac: "52:54:00:12:34:56", model: "e1000e" },
        { mac: "52:54:00:00:00:02", model: "rtl8139" },
      ],
    },
    warnings: [],
  });
  expect(deriveMachine([], []).machine).toMatchObject({
    processors: 1,
    memoryMiB: 128,
    chipset: "pc",
    firmware: "BIOS",
  });
});

test.each<{ args: string; warning: Names }>([
  { args: "-machine microvm", warning: /-machine microvm .* q35/ },
  { args: "-m lots", warning: /-m lots .* 128 MiB/ },
  { args: "-device nvme,drive=disk0,serial=1", warning: ["drive=disk0", "virtio"] },
  { args: "-device vmxnet3,netdev=n0", warning: /vmxnet3 .* virtio/ },
  { args: "-kernel /boot/vmlinuz", warning: /-kernel .* vault/ },
  { args: "-readconfig /etc/machine.cfg", warning: /-readconfig .* missing/ },
])("$args produces a warning", ({ args, warning }) => {
  const withDisk = args.includes("disk0") ? [] : words("-device virtio-blk-pci,drive=disk0");
  const { warnings } = deriveMachine([...words(args), ...withDisk], ["disk0"]);
  expect(warnings).toEqual([textWith(warning)]);
});
