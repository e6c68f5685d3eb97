/** Firmware state in the replication stream: each file is a disk with a reserved number, and is always written as a whole. */
import { FIRMWARE_PARTS, type FirmwarePart, type FirmwareState } from "../../../platform/qemu/firmware-files.ts";
import { encodeDiskWrite, type FrameParts } from "../../core/frames.ts";

const FIRST_DISK = 254;

/** Undefined for the number of an ordinary disk. */
export const findFirmwarePart = (disk: number): FirmwarePart | undefined =>
  disk < FIRST_DISK ? undefined : FIRMWARE_PARTS[disk - FIRST_DISK];

export const encodeFirmwareChanges = (epoch: number, sent: FirmwareState, state: FirmwareState): FrameParts[] =>
  FIRMWARE_PARTS.flatMap((part, index) => {
    const content = state[part];
    return content === undefined || content === sent[part]
      ? []
      : [encodeDiskWrite(epoch, FIRST_DISK + index, 0, content)];
  });
