/** A source's description reproduces its machine here, and grants no access to the host. */
import { describe, expect, test } from "@jest/globals";
import { failureWith, type Names } from "../../../../test/fixtures/messages.ts";
import { describeMachine } from "../../courier/machine-description.ts";
import { listSavedArguments, type SavedPlan } from "./saved-arguments.ts";

const command = [
  ...["/usr/bin/qemu-system-x86_64", "-name", "web", "-nodefaults", "-S", "-incoming", "defer"],
  ...["-machine", "q35,memory-backend=ram", "-accel", "tcg", "-cpu", "qemu64", "-m", "2G", "-smp", "2"],
  ...["-object", "memory-backend-memfd,id=ram,size=2G,share=on", "-qmp", "unix:/run/web/qmp.sock,server=on"],
  ...["-blockdev", "driver=file,node-name=disk0,filename=/var/lib/twinrun/web.raw"],
  ...["-device", "virtio-blk-pci,drive=disk0,addr=04.0,werror=stop"],
  ...["-device", '{"driver":"virtio-net-pci","netdev":"hostnet0","mac":"52:54:00:00:00:01","romfile":""}'],
  ...["-netdev", "tap,id=hostnet0,ifname=tap0,script=/etc/ifup", "-serial", "file:/var/log/web"],
];
const plan: SavedPlan = {
  name: "shop/web",
  machine: {
    processors: 2,
    memoryMiB: 2048,
    firmware: "BIOS",
    chipset: "q35",
    disks: [{ id: "root", bus: "virtio" }],
    nics: [],
  },
  disks: [{ id: "root", path: "/vault/disk-0.qcow2" }],
  accelerator: "tcg",
  directory: "/run/vault",
  consoleLog: "/vault/console.log",
  networks: [{ bridge: "br0" }],
  cpu: "this one",
};
const describeOf = (
  words: readonly string[],
  missingCpuFeatures: readonly string[] = [],
): Parameters<typeof listSavedArguments>[0] =>
  describeMachine({
    command: words,
    missingCpuFeatures,
    processor: "that one",
    qemuVersion: "7.2.0",
    type: "pc-q35-7.2",
    drives: [{ name: "disk0", disk: "root", bytes: 1024 }],
    ramBlocks: [{ name: "ram", bytes: 2 ** 31 }],
  });

test("the same devices use the vault's disks, networks and console, and no path leaves the source", () => {
  const saved = describeOf(command);
  expect(JSON.stringify(saved)).not.toMatch(/\/(run|var|etc)\//);
  const args = listSavedArguments(saved, plan);
  const valuesOf = (name: string): readonly string[] => args.filter((_, index) => args[index - 1] === name);
  expect(valuesOf("-machine")).toEqual(["type=pc-q35-7.2,memory-backend=ram"]);
  expect(valuesOf("-object")).toEqual(["memory-backend-ram,id=ram,size=2147483648"]);
  expect(valuesOf("-device")).toEqual([
    "virtio-blk-pci,drive=disk0,addr=04.0,werror=stop",
    "virtio-net-pci,netdev=nic0,mac=52:54:00:00:00:01,romfile=",
  ]);
  expect(valuesOf("-blockdev").join("")).toContain("/vault/disk-0.qcow2");
  expect(valuesOf("-netdev")).toEqual(["bridge,id=nic0,br=br0"]);
  expect(valuesOf("-serial")).toEqual(["chardev:console"]);
});

test("the vault does not insist on features of the model that the VM never had", () => {
  const words = command.map((word) => ({ tcg: "kvm", qemu64: "GraniteRapids,vmx=on" })[word] ?? word);
  const args = listSavedArguments(describeOf(words, ["hle", "rtm"]), { ...plan, accelerator: "kvm" });
  expect(args[args.indexOf("-cpu") + 1]).toBe("GraniteRapids,vmx=on,hle=off,rtm=off,enforce=on");
});

describe("[recovery-cold-boot] falls back to a boot, with a reason", () => {
  const without = (name: string): readonly string[] => command.filter((word) => word !== name);
  test.each<[string, readonly string[], Names]>([
    ["an accelerator that is not here", [...without("-accel"), "-enable-kvm"], "KVM"],
    ["an argument that nobody knows", [...command, "-readconfig", "more"], /-readconfig/],
    ["devices that are nowhere named", without("-nodefaults"), /without -nodefaults/],
    ["hardware of the host", [...command, "-device", "vfio-pci,host=01:00.0"], "vfio-pci"],
    ["a disk that is in no point", [...command, "-device", "virtio-blk-pci,drive=other"], "other"],
  ])("%s", (_, words, why) => {
    expect(() => listSavedArguments(describeOf(words), plan)).toThrow(failureWith("MemoryMisfit", why));
  });

  test("a different CPU, with host passthrough", () => {
    const words = command.map((word) => ({ tcg: "kvm", qemu64: "host" })[word] ?? word);
    expect(() => listSavedArguments(describeOf(words), { ...plan, accelerator: "kvm" })).toThrow(
      failureWith("MemoryMisfit/HostCpu"),
    );
  });

  test("forged values", () => {
    const saved = describeOf(command);
    const devices = [{ name: "device", value: "virtio-net-pci,romfile=/etc/shadow" }];
    expect(() => listSavedArguments({ ...saved, arguments: [...saved.arguments, ...devices] }, plan)).toThrow(
      failureWith("MemoryMisfit/ForbiddenOption"),
    );
  });
});
