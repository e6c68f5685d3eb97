/** Sends the changes of a guest's firmware state in a session. replication.ts decides when. */
import type { FirmwareState } from "../../../platform/qemu/firmware-files.ts";
import type { FrameParts } from "../../core/frames.ts";
import { FIRMWARE_REVISION } from "../../core/revision.ts";
import type { PrimaryFirmware } from "../disks/primary-firmware.ts";
import { encodeFirmwareChanges } from "./firmware-frames.ts";

export class FirmwareSender {
  readonly #firmware: PrimaryFirmware;
  #sent: FirmwareState = {};
  #isDue = false;

  /** Undefined if the guest has no firmware state, or the standby cannot store it. Throws if the guest needs it there. */
  static open(
    firmware: PrimaryFirmware | undefined,
    revision: number,
    onChanged: () => void,
  ): FirmwareSender | undefined {
    const hasTpm = firmware?.read().tpm !== undefined;
    if (revision < FIRMWARE_REVISION && hasTpm) {
      throw new Error("the standby's release cannot replicate a TPM: upgrade its agent");
    }
    return firmware && revision >= FIRMWARE_REVISION ? new FirmwareSender(firmware, onChanged) : undefined;
  }

  private constructor(firmware: PrimaryFirmware, onChanged: () => void) {
    this.#firmware = firmware;
    firmware.onChanged = () => {
      this.#isDue = true;
      onChanged();
    };
  }

  /** True if the state has changed since it was sent. */
  get isDue(): boolean {
    return this.#isDue;
  }

  /** Returns the frames with the changes since the last call. Throws if the state cannot be read. */
  takeChanges(epoch: number): readonly FrameParts[] {
    const state = this.#firmware.read();
    const frames = encodeFirmwareChanges(epoch, this.#sent, state);
    this.#sent = state;
    this.#isDue = false;
    return frames;
  }
}
