/**
 * Final writes of a VM that has stopped. The standby lacks whatever followed the last checkpoint, and no checkpoint can be taken
 * of a QEMU that exits. So both engines stay connected after their state machines have ended:
 *
 *   primary                                                 standby
 *     | guestShutDown                              ------>  |
 *     |   (QEMU exits, and has closed its mirrors)          |
 *     | unacknowledged granules, firmware state    ------>  |   frames of epoch 0, buffered
 *     | finalWrites {epoch, frames}                ------>  |   applies them all, syncs, and stores the position
 *     | <------                         durable {epoch}     |
 *
 * If anything fails, each side retains its earlier position, and the stop does not count as clean.
 */
import type { FrameConnection } from "../../../platform/net/frame-connection.ts";
import type { FirmwareState } from "../../../platform/qemu/firmware-files.ts";
import { encodeDiskWrite, encodeDiskZero, encodeMessage, type Frame, type FrameParts } from "../../core/frames.ts";
import type { CopyStream } from "../disks/disk-copy.ts";
import type { DiskPermit } from "../disks/disk-permits.ts";
import type { PrimaryDisks } from "../disks/primary-disks.ts";
import { encodeFirmwareChanges } from "../session/firmware-frames.ts";

/** The standby buffers the writes, because only all of them together are a state that the VM has had. */
const FINAL_BYTES_MAX = 256 * 1024 * 1024;

export type FinalWrites = {
  readonly session: string;
  readonly epoch: number;
  readonly disks: Pick<PrimaryDisks, "copyUnsent">;
  readonly permits: readonly DiskPermit[];
  readonly firmware: FirmwareState;
};

export async function sendFinalWrites(
  connection: Pick<FrameConnection<Frame>, "send" | "drained">,
  { session, epoch, disks, permits, firmware }: FinalWrites,
): Promise<void> {
  let frames = 0;
  let draining: Promise<void> | undefined;
  const send = (parts: FrameParts): void => {
    frames += 1;
    connection.send(parts);
  };
  encodeFirmwareChanges(0, {}, firmware).forEach(send);
  const stream: CopyStream = {
    sendDisk: (disk, offset, data) => {
      send(encodeDiskWrite(0, disk, offset, data));
      draining ??= connection.drained().then(() => (draining = undefined));
    },
    sendDiskZero: (disk, offset, bytes) => send(encodeDiskZero(0, disk, offset, bytes)),
    backpressure: () => draining,
  };
  await disks.copyUnsent(stream, permits);
  connection.send(encodeMessage({ tag: "finalWrites", session, epoch, frames }));
}

export class FinalWriteBuffer {
  #frames: Frame[] = [];
  #bytes = 0;

  add(frame: Frame): void {
    if ((frame.tag === "diskWrite" || frame.tag === "diskZero") && frame.epoch === 0) {
      this.#bytes += frame.payloadBytes;
      if (this.#bytes <= FINAL_BYTES_MAX) {
        this.#frames.push(frame);
      }
    }
  }

  /** Undefined unless all of the `count` frames that were sent are here. */
  take(count: number): readonly Frame[] | undefined {
    const frames = this.#frames;
    this.#frames = [];
    return frames.length === count && this.#bytes <= FINAL_BYTES_MAX ? frames : undefined;
  }
}
