import { expect, test } from "@jest/globals";
import { planScratch } from "./scratch-arguments.ts";

const plan = (...args: string[]) =>
  planScratch(["qemu-kvm", ...args], [{ node: "vars", path: "/nvram/vars.fd", bytes: 540_672 }]);
const convert = (...args: string[]): string =>
  plan(...args)
    .args.join(" ")
    .replace(/ ?-display none.*/, "");

test("options that define the machine are copied verbatim", () => {
  const args = [
    ...["-machine", "pc-q35-rhel9.6.0,usb=off,pflash1=vars", "-cpu", "EPYC,x2apic=on", "-nodefaults"],
    ...["-device", '{"driver":"pcie-root-port","hotplug":false,"addr":"0x2.0x1"}'],
  ];
  expect(convert(...args)).toBe(args.join(" "));
});

test.each([
  [
    ["-blockdev", '{"driver":"file","filename":"/disk.img","node-name":"root","read-only":true}'],
    "-blockdev driver=null-co,read-zeroes=on,node-name=root,read-only=on",
  ],
  [["-blockdev", "raw,node-name=vars,file=f"], "-blockdev driver=null-co,read-zeroes=on,size=540672,node-name=vars"],
  [
    ["-drive", "if=pflash,format=raw,file=/nvram/vars.fd"],
    "-drive if=pflash,driver=null-co,read-zeroes=on,size=540672",
  ],
  [["-drive", "if=ide,media=cdrom"], "-drive if=ide,media=cdrom"],
  [["--cdrom", "/install.iso"], "-cdrom null-co://"],
  [["-chardev", "socket,id=agent,fd=21,server=on"], "-chardev null,id=agent"],
  [["-serial", "file:/serial.log", "-serial", "chardev:c"], "-serial null -serial chardev:c"],
  [["-netdev", "user,id=n,hostfwd=tcp::22-:22"], "-netdev type=hubport,hubid=0,id=n"],
  [["-object", '{"qom-type":"rng-random","id":"r","filename":"/dev/hwrng"}'], "-object qom-type=rng-builtin,id=r"],
  [
    ["-object", '{"qom-type":"memory-backend-memfd","id":"pc.ram","hugetlb":true,"prealloc":true,"size":1073741824}'],
    "-object qom-type=memory-backend-memfd,id=pc.ram,share=on,size=1073741824",
  ],
  [["-pidfile", "/run/pid", "-vnc", ":1", "-incoming", "defer", "-object", "secret,id=k,file=/key", "-new", "x"], ""],
])("%j does not reach the host", (args, expected) => {
  expect(convert(...args)).toBe(expected);
});

test("each tap is replaced by one with as many queues, and the TPM's socket by an inherited one", () => {
  const args = [
    ...["-netdev", '{"type":"tap","fds":"30:31","id":"a"}', "-netdev", "tap,id=b,ifname=tap0,vnet_hdr=off"],
    ...["-chardev", "socket,id=chrtpm,path=/swtpm.sock", "-tpmdev", "emulator,id=tpm,chardev=chrtpm"],
  ];
  expect(convert(...args)).toBe(
    "-netdev type=tap,id=a,fds=6:7 -netdev type=tap,id=b,fd=8 -chardev socket,fd=5,id=chrtpm -tpmdev emulator,id=tpm,chardev=chrtpm",
  );
  expect(plan(...args)).toMatchObject({
    hasTpm: true,
    taps: [
      { queues: 2, fdInQemu: 30 },
      { queues: 1, fdInQemu: undefined, hasHeader: false },
    ],
  });
});
