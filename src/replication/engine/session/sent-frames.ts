/**
 * Retransmission buffer: the frames of unacknowledged epochs, in send order. It allows resending them on another link,
 * and distinguishes a hung standby from a large transfer.
 */
import type { FrameParts } from "../../core/frames.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";

/** The required subset of FrameConnection. */
export interface EpochTransport {
  readonly backlogBytes: number;
  readonly isClosed: boolean;
  readonly progressedAtMs: number;
  send(parts: FrameParts, onSent?: () => void): unknown;
}

export type SentFrame = {
  readonly epoch: number;
  readonly parts: FrameParts;
  /** Set on the last frame of an epoch; called when the epoch is fully sent. */
  readonly onEpochSent?: (() => void) | undefined;
};

type RetainedFrame = SentFrame & { sentAtMs: number | undefined };

export class SentFrames {
  #frames: RetainedFrame[] = [];

  send(connection: EpochTransport, frame: SentFrame): void {
    const retained: RetainedFrame = { ...frame, sentAtMs: undefined };
    this.#frames.push(retained);
    transmit(connection, retained, frame.onEpochSent);
  }

  /** Sends the frames from epoch `from` on once more, and returns them. */
  resend(connection: EpochTransport, from: number): readonly SentFrame[] {
    const resent = this.#frames.filter(({ epoch }) => epoch >= from);
    for (const retained of resent) {
      retained.sentAtMs = undefined;
      transmit(connection, retained);
    }
    return resent;
  }

  acknowledge(throughEpoch: number): void {
    for (const { epoch, parts } of this.#frames) {
      if (epoch <= throughEpoch) {
        parts.forEach(payloadMemory.release);
      }
    }
    this.#frames = this.#frames.filter(({ epoch }) => epoch > throughEpoch);
  }

  clear(): void {
    this.#frames = [];
  }

  /**
   * Returns since when the oldest epoch has been waiting on the standby, which either has all of it or takes no more
   * data. Time before this side hands it to the link, while it is compressed or waits for its share, does not count.
   */
  waitsSinceMs({ backlogBytes, isClosed, progressedAtMs }: EpochTransport): number {
    if (isClosed) {
      return -Infinity;
    }
    const end = this.#frames.find(({ onEpochSent }) => onEpochSent !== undefined);
    return end?.sentAtMs ?? (backlogBytes === 0 ? monotonicMs() : progressedAtMs);
  }
}

function transmit(connection: EpochTransport, retained: RetainedFrame, onEpochSent?: () => void): void {
  const onSent = (): void => {
    retained.sentAtMs = monotonicMs();
    onEpochSent?.();
  };
  connection.send(retained.parts, retained.onEpochSent === undefined ? undefined : onSent);
}
