/** Recorded output of QEMU 7.2 and 10.0. test/contract/qemu-machine.test.ts tests against live QEMUs. */
import { describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../../test/fixtures/messages.ts";
import { FakeQemu } from "../../../test/fixtures/replication/guest-qemu-fake.ts";
import {
  countModels,
  formatDeviceChange,
  evaluateDevice,
  listDiskBlockers,
  listNicBlockers,
  parseDisks,
  parseNics,
  parseRamBlocks,
  readMachine,
} from "./machine.ts";
import { QmpClient } from "./qmp-client.ts";

const RAM_7_2 = `              Block Name    PSize              Offset               Used              Total
                     ram    4 KiB  0x0000000000000000 0x0000000030000000 0x0000000030000000
   0000:00:07.0/vga.vram    4 KiB  0x0000000030500000 0x0000000001000000 0x0000000001000000
           system.flash0    4 KiB  0x0000000030000000 0x000000000037c000 0x000000000037c000
    /rom@etc/acpi/tables    4 KiB  0x0000000031580000 0x0000000000020000 0x0000000000200000
           system.flash1    4 KiB  0x00000000303c0000 0x0000000000084000 0x0000000000084000
0000:00:02.0:00.0/virtio-net-pci.rom    4 KiB  0x00000000304c0000 0x0000000000040000 0x0000000000040000
                isa-bios    4 KiB  0x0000000030380000 0x0000000000020000 0x0000000000020000
                  pc.rom    4 KiB  0x0000000030480000 0x0000000000020000 0x0000000000020000
      /rom@etc/acpi/rsdp    4 KiB  0x00000000317c0000 0x0000000000001000 0x0000000000001000
`;
const RAM_10_0 = `              Block Name    PSize              Offset               Used              Total                HVA  RO
                     ram    2 MiB  0x0000000000000000 0x0000000008000000 0x0000000008000000 0x00007f18abfff000  rw
                 pc.bios    4 KiB  0x0000000008000000 0x0000000000040000 0x0000000000040000 0x00007f18f8200000  ro
`;
const NETWORK = `hub 0
 \\ n0: virtio-net-pci.0: index=0,type=nic,model=virtio-net-pci,macaddr=52:54:00:12:34:56
virtio-net-pci.1: index=0,type=nic,model=virtio-net-pci,macaddr=52:54:00:12:34:57
 \\ t0: index=0,type=tap,ifname=tap0,script=no,downscript=no
virtio-net-pci.2: index=1,type=nic,
 \\ t0: index=1,type=tap,ifname=tap0,script=no,downscript=no
e1000.0: index=0,type=nic,model=e1000,macaddr=52:54:00:12:34:58
 \\ u0: index=0,type=user,net=10.0.2.0,restrict=off
`;

const image = { filename: "/x", format: "raw", "virtual-size": 512 };
const inserted = { "node-name": "#block1", drv: "raw", ro: false, file: "/x", image };
const device = { device: "disk0", type: "unknown", removable: false, locked: false };
const [codeFlash] = parseDisks([{ ...device, qdev: "/machine/system.flash0", inserted: { ...inserted, ro: true } }]);
const [variablesFlash] = parseDisks([{ ...device, qdev: "/machine/system.flash1", inserted }]);

describe("RAM blocks", () => {
  test("of QEMU 7.2: sizes and offsets, no addresses; what never changes is marked", () => {
    const disks = [codeFlash, variablesFlash].filter((disk) => disk !== undefined);
    const blocks = parseRamBlocks(RAM_7_2, disks);
    expect(blocks).toHaveLength(9);
    expect(blocks[3]).toEqual({
      name: "/rom@etc/acpi/tables",
      offset: 0x31580000,
      bytes: 0x200000,
      usedBytes: 0x20000,
      address: undefined,
      isConstant: false,
    });
    expect(blocks.filter(({ isConstant }) => isConstant).map(({ name }) => name)).toEqual(["system.flash0"]);
  });

  test("of QEMU 10: with addresses", () => {
    const blocks = parseRamBlocks(RAM_10_0, []);
    expect(blocks.map(({ name, address, isConstant }) => [name, address, isConstant])).toEqual([
      ["ram", 0x7f18abfff000n, false],
      ["pc.bios", 0x7f18f8200000n, false],
    ]);
  });

  test.each([
    ["no heading", "unknown command: 'info ramblock'\n"],
    ["a line of another form", `${RAM_10_0}something new\n`],
  ])("%s is an error, not a machine without memory", (_what, text) => {
    expect(() => parseRamBlocks(text, [])).toThrow(expect.objectContaining({ name: "QmpMalformed" }));
  });
});

test("NICs: a line for each queue, hubs left out", () => {
  expect(parseNics(NETWORK)).toEqual([
    { netdev: "t0", type: "tap", queues: 2, mac: "52:54:00:12:34:57", fd: undefined, interfaceName: "tap0" },
    { netdev: "u0", type: "user", queues: 1, mac: "52:54:00:12:34:58", fd: undefined, interfaceName: undefined },
  ]);
  const passed = "net0: index=0,type=nic,model=e1000,macaddr=52:54:00:12:34:59\n \\ hostnet0: index=0,type=tap,fd=30\n";
  expect(parseNics(passed)).toEqual([
    { netdev: "hostnet0", type: "tap", queues: 1, mac: "52:54:00:12:34:59", fd: 30, interfaceName: undefined },
  ]);
});

test("disks: by drive or node name, empty drives left out, firmware told apart", () => {
  const named = { ...device, device: "", inserted: { ...inserted, "node-name": "node0" } };
  const disks = parseDisks([{ ...device, inserted }, named, { ...device, removable: true }]);
  expect(disks.map(({ device: name, bytes, isFirmware }) => [name, bytes, isFirmware])).toEqual([
    ["disk0", 512, false],
    ["node0", 512, false],
  ]);
  expect(codeFlash).toMatchObject({ isFirmware: true, isReadOnly: true });
});

test("a QEMU without a command that is needed is a blocker that names the command and the remedy", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-machine-"));
  const fake = await FakeQemu.listen(join(directory, "qmp"));
  const names = ["xen-save-devices-state", "blockdev-add", "migrate-incoming"];
  const responses: Readonly<Record<string, unknown>> = {
    "query-commands": names.map((name) => ({ name })),
    "query-cpus-fast": [],
    "query-block": [],
    "human-monitor-command": RAM_7_2,
    "qom-get": "pc-i440fx-7.2-machine",
    "qom-list": [],
    "query-migrate": {},
  };
  for (const [command, response] of Object.entries(responses)) {
    fake.commands.set(command, () => ({ return: response }));
  }
  const qmp = await QmpClient.connect(join(directory, "qmp"));
  try {
    const { blockers } = await readMachine(qmp);
    expect(blockers).toEqual([
      {
        code: "CommandMissing",
        message: textWith("blockdev-mirror"),
      },
    ]);
  } finally {
    qmp.close();
    fake.close();
    rmSync(directory, { recursive: true });
  }
});

describe("devices", () => {
  const disk = { path: "/machine/peripheral/disk0", model: "virtio-blk-pci" };
  const nic = { path: "/machine/peripheral-anon/device[0]", model: "virtio-net-pci" };
  const same = { ...nic, path: disk.path };

  test.each([
    ["nothing", [disk, nic], [nic, disk], undefined],
    ["one more", [disk], [disk, nic], textWith("virtio-net-pci", "device[0]")],
    ["one less", [disk, nic], [nic], textWith("virtio-blk-pci", "disk0")],
    ["another of that name", [disk], [same], textWith("virtio-net-pci", "disk0", "virtio-blk-pci")],
  ])("%s has changed", (_, before, after, message) => {
    expect(formatDeviceChange(before, after)).toEqual(message);
  });

  test("are counted by model, not by name", () => {
    const other = { path: "/machine/peripheral/ua-disk", model: disk.model };
    expect(countModels([nic, disk, other])).toEqual([
      { model: "virtio-blk-pci", count: 2 },
      { model: "virtio-net-pci", count: 1 },
    ]);
  });
});

describe("devices with untracked memory writes or unreplicated state", () => {
  test.each([
    ["vhost-user-fs-pci", "DeviceWritesMemoryFromOutside"],
    ["vhost-user-blk-pci", "DeviceWritesMemoryFromOutside"],
    ["vhost-vdpa-device-pci", "DeviceWritesMemoryFromOutside"],
    ["vhost-scsi-pci", "DeviceWritesMemoryFromOutside"],
    ["ivshmem-doorbell", "DeviceWritesMemoryFromOutside"],
    ["pvrdma", "DeviceWritesMemoryFromOutside"],
    ["vfio-pci", "DeviceIsOfTheHost"],
    ["vhost-vsock-pci", "DeviceIsOfTheHost"],
    ["virtio-9p-pci", "DeviceIsOfTheHost"],
    ["virtio-pmem-pci", "DeviceStateIsElsewhere"],
    ["nvdimm", "DeviceStateIsElsewhere"],
    ["virtio-mem-pci", "MemoryHotplug"],
    ["nvme", "MigrationBlocked"],
  ])("%s is refused by its name", (model, code) => {
    const [blocker] = evaluateDevice({ path: "/machine/peripheral/dev0", model });
    expect(blocker).toMatchObject({ code, message: expect.stringMatching(`^${model} dev0: .+; .+`) });
  });

  test.each(["virtio-net-pci", "virtio-balloon-pci", "pc-dimm", "virtio-blk-pci", "VGA"])("%s is fine", (model) => {
    expect(evaluateDevice({ path: "/machine/peripheral/dev0", model })).toEqual([]);
  });

  test("a NIC that another process serves is detected by its netdev", () => {
    const text =
      "net0: index=0,type=nic,model=virtio-net-pci,macaddr=52:54:00:12:34:56\n \\ n0: index=0,type=vhost-user,\n";
    expect(listNicBlockers(parseNics(text))).toMatchObject([{ code: "DeviceWritesMemoryFromOutside" }]);
    expect(listNicBlockers(parseNics(NETWORK))).toEqual([]);
  });

  test.each([
    "nvme://0000:01:00.0/1",
    'json:{"driver": "raw", "file": {"driver": "nvme-io_uring", "path": "/dev/ng0n1"}}',
    'json:{"driver":"virtio-blk-vhost-user","path":"/run/vu.sock"}',
  ])("a disk at %s reads past the page table", (file) => {
    expect(listDiskBlockers(parseDisks([{ ...device, inserted: { ...inserted, file } }]))).toMatchObject([
      { code: "DeviceWritesMemoryFromOutside" },
    ]);
    expect(listDiskBlockers(parseDisks([{ ...device, inserted }]))).toEqual([]);
  });
});
