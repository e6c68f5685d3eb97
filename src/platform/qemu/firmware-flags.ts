/** The parts of a QEMU's machine that another host must reproduce to use its firmware state. */
import type { FirmwareImage } from "../../lib/firmware-image.ts";
import { readProcText } from "../linux/linux-process.ts";

export type FirmwareFlags = Pick<FirmwareImage, "needsSmm" | "isCrb">;

/** Undefined once QEMU has exited. */
export function readFirmwareFlags(pid: number): FirmwareFlags | undefined {
  const args = (readProcText(`/proc/${pid}/cmdline`) ?? "").split("\0");
  const has = (pattern: RegExp): boolean => args.some((arg) => pattern.test(arg));
  return args.length < 2
    ? undefined
    : {
        // Firmware for Secure Boot also works without a protected flash; then only its name reveals it.
        needsSmm: has(/cfi[.]pflash01.*secure.*=(on|true|yes)/) || has(/CODE\w*[.](secboot|ms)[.]/),
        isCrb: has(/(^|driver=|"driver": ?")tpm-crb\b/),
      };
}
