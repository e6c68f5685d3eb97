/**
 * Retransmission buffer: the frames of unacknowledged epochs, in send order. It allows resending them on another link,
 * and distinguishes a hung standby from a large transfer.
 */
import { type FrameParts } from "../../core/frames.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

/** The required subset of FrameConnection. */
export interface EpochCarrier {
  readonly backlogBytes: number;
  readonly isClosed: boolean;
  readonly progressedAtMs: number;
  send(parts: FrameParts, onSent?: () => void): unknown;
}

export type SentFrame = {
  readonly epoch: number;
  readonly parts: FrameParts;
  /** Set on the last frame of an epoch; called when the epoch is fully sent. */
  readonly onWhole?: (() => void) | undefined;
};

type Kept = SentFrame & { leftAtMs: number | undefined };

export class SentFrames {
  #frames: Kept[] = [];

  send(connection: EpochCarrier, frame: SentFrame): void {
    const kept: Kept = { ...frame, leftAtMs: undefined };
    this.#frames.push(kept);
    carry(connection, kept, frame.onWhole);
  }

  /** Sends the frames from epoch `from` on once more, and returns them. */
  sendAgain(connection: EpochCarrier, from: number): readonly SentFrame[] {
    const again = this.#frames.filter(({ epoch }) => epoch >= from);
    for (const kept of again) {
      kept.leftAtMs = undefined;
      carry(connection, kept);
    }
    return again;
  }

  acknowledge(throughEpoch: number): void {
    this.#frames = this.#frames.filter(({ epoch }) => epoch > throughEpoch);
  }

  clear(): void {
    this.#frames = [];
  }

  /**
   * Returns since when the oldest epoch has been waiting on the standby, which either has all of it or takes no more
   * data. Time before this side hands it to the link, while it is compressed or waits for its share, does not count.
   */
  waitsSinceMs({ backlogBytes, isClosed, progressedAtMs }: EpochCarrier): number {
    if (isClosed) {
      return -Infinity;
    }
    const end = this.#frames.find(({ onWhole }) => onWhole !== undefined);
    return end?.leftAtMs ?? (backlogBytes === 0 ? monotonicMs() : progressedAtMs);
  }
}

function carry(connection: EpochCarrier, kept: Kept, onWhole?: () => void): void {
  const onSent = (): void => {
    kept.leftAtMs = monotonicMs();
    onWhole?.();
  };
  connection.send(kept.parts, kept.onWhole === undefined ? undefined : onSent);
}
