import { expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { compareLayouts } from "./machine-layout.ts";
import type { MachineLayout } from "./messages.ts";

const shape: MachineLayout = {
  qemuVersion: "10.0.0",
  machine: "pc-q35-10.0",
  ramBlocks: [{ name: "pc.ram", bytes: 2 ** 30 }],
  disks: [{ id: "root", bytes: 2 ** 30 }],
  devices: [
    { model: "virtio-blk-pci", count: 1 },
    { model: "virtio-net-pci", count: 1 },
  ],
};

test.each<{ what: string; primary?: Partial<MachineLayout>; standby?: Partial<MachineLayout>; message?: Names }>([
  { what: "equal machines" },
  {
    what: "another machine type",
    standby: { machine: "pc-q35-9.2" },
    message: ["pc-q35-10.0", "pc-q35-9.2"],
  },
  { what: "a newer QEMU", primary: { qemuVersion: "9.1.0" } },
  { what: "an older QEMU", standby: { qemuVersion: "9.1.0" }, message: ["10.0.0", "9.1.0"] },
  {
    what: "RAM blocks in another order",
    primary: { ramBlocks: [...shape.ramBlocks, { name: "pc.rom", bytes: 4096 }] },
    standby: { ramBlocks: [{ name: "pc.rom", bytes: 4096 }, ...shape.ramBlocks] },
  },
  { what: "less memory", standby: { ramBlocks: [{ name: "pc.ram", bytes: 1 }] }, message: ["RAM", "pc.ram"] },
  { what: "a smaller disk", standby: { disks: [{ id: "root", bytes: 1 }] }, message: [] },
  { what: "no such disk", standby: { disks: [] }, message: "root" },
  {
    what: "a disk that the primary does not copy",
    standby: { disks: [...shape.disks, { id: "data", bytes: 1 }] },
    message: "data",
  },
  { what: "a disk that takes any size", standby: { disks: [{ id: "root", bytes: null }] } },
  {
    what: "a device plugged into the guest",
    primary: { devices: [{ model: "virtio-blk-pci", count: 2 }, ...shape.devices.slice(1)] },
    message: ["2", "virtio-blk-pci", "1"],
  },
  {
    what: "a device that only the standby has",
    standby: { devices: [...shape.devices, { model: "vmgenid", count: 1 }] },
    message: ["0", "vmgenid", "1"],
  },
])("$what", ({ primary, standby, message }) => {
  const refusal = compareLayouts({ ...shape, ...primary }, { ...shape, ...standby });
  if (message === undefined) {
    expect(refusal).toBeUndefined();
  } else {
    expect(refusal?.message).toEqual(textWith(message));
  }
});
