/** Bootable disk image of the busybox guest, for import tests. */
import { execFileSync } from "node:child_process";
import { truncateSync, writeFileSync } from "node:fs";
import { guestNetworkBits, kernelOptions } from "./guests.ts";
import { provideImage } from "./images.ts";

export const bootDiskBytes = 32 * 2 ** 20;

/** Writes a raw image. `address` is the guest's IP address. */
export async function writeBootDisk(path: string, address: string, log: (line: string) => void): Promise<void> {
  const { kernel, initrd } = await provideImage("busybox", log);
  const kernelArgs = `console=ttyS0 quiet ${kernelOptions} rdinit=/init twinrun.ip=${address}/${guestNetworkBits}`;
  const menu = `DEFAULT guest\nLABEL guest\nLINUX vmlinuz\nINITRD initrd.img\nAPPEND ${kernelArgs}\n`;
  writeFileSync(path, "");
  truncateSync(path, bootDiskBytes);
  execFileSync("mformat", ["-i", path, "::"]);
  execFileSync("mcopy", ["-i", path, kernel, initrd, "::"]);
  execFileSync("mcopy", ["-i", path, "-", "::syslinux.cfg"], { input: menu });
  execFileSync("syslinux", ["--install", path]);
}
