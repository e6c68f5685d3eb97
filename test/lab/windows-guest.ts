/** A Linux guest in the machine that KubeVirt gives Windows 11 (images/windows): Secure Boot, SMM, a TPM, SATA and e1000e. */
import { closeSync, cpSync, openSync, writeSync } from "node:fs";
import { dirname, join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import type { GuestImage, GuestOptions } from "./guests.ts";
import { provideImage } from "./images.ts";

type Firmware = NonNullable<GuestOptions["firmware"]>;
export type WindowsImage = Required<GuestImage> & { readonly firmware: Firmware };

export const windowsDiskBytes = 160 * 2 ** 20;
const SECTOR_BYTES = 512;

/** The variables of `firmware` enable Secure Boot with the key that has signed the image. */
export async function provideWindowsImage(log: (line: string) => void): Promise<WindowsImage> {
  const image = await provideImage("windows", log);
  const directory = dirname(image.kernel);
  const firmware = { code: join(directory, "code.fd"), variables: join(directory, "variables.fd") };
  return { ...image, rootDisk: present(image.rootDisk, "a boot disk"), firmware };
}

/** Stores arguments such as `twinrun.ip=10.77.0.61/24` in a copy of the disk, because the kernel's command line is signed. */
export function writeBootArguments(diskPath: string, text: string): void {
  const file = openSync(diskPath, "r+");
  writeSync(file, text.padEnd(SECTOR_BYTES, "\0"), SECTOR_BYTES);
  closeSync(file);
}

/** Gives swtpm the state of a new TPM with which the guest boots faster. */
export function installTpmState({ kernel }: GuestImage, directory: string): void {
  cpSync(join(dirname(kernel), "tpm2-00.permall"), join(directory, "tpm2-00.permall"));
}

/** The fields of a guest request for plain hosts. */
export async function requestWindowsGuest(
  options: Partial<GuestOptions> = {},
): Promise<{ image: GuestImage; firmware: Firmware; options: Partial<GuestOptions> }> {
  const { firmware, ...image } = await provideWindowsImage(() => undefined);
  return { image, firmware, options: { memoryMiB: 256, windows: true, tpm: "crb", ...options } };
}
