/** The standby's firmware state. It is stored in the files of the waiting QEMU and its swtpm, from which the VM can boot here. */
import { SerialQueue } from "../../../lib/serial-queue.ts";
import {
  FIRMWARE_PARTS,
  type FirmwareFiles,
  type FirmwarePart,
  type FirmwareState,
  writeFirmwareState,
} from "../../../platform/qemu/firmware-files.ts";
import type { StandbyDisk } from "./standby-disk.ts";
import { StandbyDiskFailure } from "./standby-disk-failure.ts";

/** As for the sync of a disk. */
const WRITE_TIMEOUT_MS = 30_000;

export class StandbyFirmware {
  /** Its name among the replica's disks, in faults. */
  readonly id = "firmware-state";
  readonly #files: FirmwareFiles;
  #state: FirmwareState = {};
  #stored: FirmwareState = {};
  readonly #writes = new SerialQueue();
  #permission: Promise<void> = Promise.resolve();
  /** Set while the files are behind because a write has failed. */
  failure: StandbyDiskFailure | undefined;

  constructor(files: FirmwareFiles) {
    this.#files = files;
  }

  /** The state of the last committed epoch. Empty if the primary has sent none. */
  get state(): FirmwareState {
    return this.#state;
  }

  /** Delays all later writes until `permission` resolves. They fail if it rejects. */
  waitFor(permission: Promise<void>): void {
    this.#permission = permission;
  }

  /** Replaces a part, and resolves when it is durable. Later writes to `disks` wait, as they may depend on a new key. */
  write(part: FirmwarePart, content: Uint8Array, disks: readonly StandbyDisk[]): Promise<void> {
    this.#state = { ...this.#state, [part]: content };
    const written = this.settle();
    for (const disk of disks) {
      disk.runInOrder(() => written, WRITE_TIMEOUT_MS).catch(() => undefined);
    }
    return written;
  }

  /** Resolves when the current state is durable. It repeats a write that has failed. */
  settle(): Promise<void> {
    return this.#writes.run(() => this.#store());
  }

  async #store(): Promise<void> {
    const state = this.#state;
    for (const part of FIRMWARE_PARTS.filter((each) => state[each] !== this.#stored[each])) {
      await this.#permission;
      await writeFirmwareState(this.#files, { [part]: state[part] }).catch((cause: unknown) => {
        const { code: errno = "unknown", message } = cause as NodeJS.ErrnoException;
        const path = this.#files[part] ?? "";
        this.failure = new StandbyDiskFailure(
          { code: "StandbyDiskFailed", disk: this.id, path, errno },
          `writing the firmware state to ${path} failed: ${message}; free or replace that volume of the standby`,
          { cause },
        );
        throw this.failure;
      });
    }
    this.#stored = state;
    this.failure = undefined;
  }
}
