/** Restores the firmware state of a recovery point into the files of a replica whose guest does not run. */
import { join } from "node:path";
import { FirmwareImageFailure, parseFirmwareImage } from "../../lib/firmware-image.ts";
import { readText } from "../../lib/json-merge.ts";
import { replaceFile } from "../../platform/linux/atomic-file.ts";
import { isAlive, type ProcessIdentity } from "../../platform/linux/linux-process.ts";
import { readStateFile } from "../../platform/linux/state-file.ts";
import { findFirmwareFiles, writeFirmwareState } from "../../platform/qemu/firmware-files.ts";
import type { FirmwareTarget } from "../core/wire/pod-failback.ts";

/** In the guest's run directory, so that it outlasts the agent but not the QEMU's host. */
const STALE_QEMU_FILE = "stale-firmware.json";
const idOf = ({ pid, startTime }: ProcessIdentity): string => `${pid}/${startTime}`;

/** QEMU and swtpm read their files only when they start. If they ran after a restore, they would overwrite it with the old state. */
export const hasStaleFirmware = (runDirectory: string, qemu: ProcessIdentity): boolean =>
  readText(readStateFile(join(runDirectory, STALE_QEMU_FILE)), "qemu") === idOf(qemu);

export async function restoreFirmware(image: Uint8Array, target: FirmwareTarget, runDirectory: string): Promise<void> {
  const state = parseFirmwareImage(image);
  const files = "files" in target ? target.files : findFirmwareFiles(target.qemu);
  if ("qemu" in target) {
    if (!isAlive(target.qemu)) {
      throw new FirmwareImageFailure("the VM's QEMU has exited");
    }
    await replaceFile(join(runDirectory, STALE_QEMU_FILE), JSON.stringify({ qemu: idOf(target.qemu) }));
  }
  if (state.tpm !== undefined && files.tpm === undefined) {
    throw new FirmwareImageFailure("the recovery point has a TPM, and the VM has none here: add it");
  }
  await writeFirmwareState(files, state);
}
