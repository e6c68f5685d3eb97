/**
 * Frame sender of a session. It paces all traffic to the guest's bandwidth share (link-pace.ts), and retains frames
 * until they are acknowledged so that they can be resent on another link (sent-frames.ts).
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { FrameConnection } from "../../../platform/net/frame-connection.ts";
import { type Frame, type FrameParts, payloadBytesOf } from "../../core/frames.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { CheckpointMeter } from "./checkpoint-stats.ts";
import {
  initialLinkPace,
  initialLinkUsage,
  isLimitedToShare,
  isWithinShare,
  chargeLinkPace,
  recordLinkUsage,
  chunkBytesOf,
  planChunkTime,
} from "./link-pace.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import { SentFrames } from "./sent-frames.ts";

/** Interval at which a wait for the share checks whether it can end early. */
const SHARE_POLL_MS = 20;
const BACKLOG_BYTES_MAX = 1024 * 1024;
/**
 * Beyond this backlog even the writes that a stop of the guest waits for are delayed. A connection takes a few times as
 * much.
 */
const STOP_BACKLOG_BYTES_MAX = 128 * 1024 * 1024;

/** The most that is queued for a stalled standby. The guest's next writes wait until it has been sent. */
const STALL_BACKLOG_BYTES_MAX = 32 * 1024 * 1024;
/** Interval at which waiting disk writes check whether the standby has stalled. */
const STALL_POLL_MS = 10;

/** A resync outlasts a standby that is silent for longer than the detection timeout, but the guest must not wait for that. */
export type StallPolicy = {
  readonly isStalled: () => boolean;
  /** No more can be queued, so the session has to end. */
  readonly onOverflow: () => void;
};

export class FrameSender {
  #connection: FrameConnection<Frame>;
  readonly #stats: CheckpointMeter;
  readonly #stall: StallPolicy | undefined;
  readonly #sentFrames = new SentFrames();
  #share: number | undefined;
  #pace = initialLinkPace;
  /** The pace of the guest's disk writes alone. */
  #writePace = initialLinkPace;
  #usage = initialLinkUsage;
  readonly #waitingWrites = new Set<() => void>();
  #isUrgent = false;
  #hasEnded = false;

  constructor(
    connection: FrameConnection<Frame>,
    stats: CheckpointMeter,
    share: number | undefined,
    stall?: StallPolicy,
  ) {
    this.#stall = stall;
    this.#connection = connection;
    this.#stats = stats;
    this.#share = share;
  }

  /** The guest's share of the links in bytes a second, for all that goes to the standby; undefined if unlimited. */
  get share(): number | undefined {
    return this.#share;
  }

  setShare(bytesPerSecond: number | undefined): void {
    this.#share = bytesPerSecond;
    if (bytesPerSecond === undefined) {
      this.#pace = initialLinkPace;
      this.#writePace = initialLinkPace;
      this.#usage = initialLinkUsage;
    }
  }

  /** Disables pacing, because the guest is paused until the switchover completes. */
  expedite(): void {
    this.#isUrgent = true;
  }

  /** Stops sending, and ends every wait for the share, and that of the guest's disk writes. */
  end(): void {
    this.#hasEnded = true;
    this.#sentFrames.clear();
    this.wakeWrites();
  }

  /**
   * Sends frames. `epoch` 0 means bulk data, which is not kept to be sent again. `onEpochSent` is called when the frames
   * have left; for an epoch, pass it with the last frame. Pooled buffers among the parts are released when they are not needed.
   */
  send(epoch: number, parts: FrameParts, onEpochSent?: () => void): void {
    if (this.#hasEnded) {
      return;
    }
    const bytes = payloadBytesOf(parts);
    this.#stats.sentBytes += bytes;
    this.#pace = chargeLinkPace(this.#pace, bytes, this.#share, monotonicMs());
    this.#recordUsage(bytes, false);
    if (epoch > 0) {
      this.#sentFrames.send(this.#connection, { epoch, parts, onEpochSent });
    } else {
      this.#connection.send(parts, () => {
        parts.forEach(payloadMemory.release);
        onEpochSent?.();
      });
    }
  }

  /** Makes the frames of this turn leave together. */
  cork(): void {
    this.#connection.cork();
  }

  acknowledge(throughEpoch: number): void {
    this.#sentFrames.acknowledge(throughEpoch);
  }

  /** Continues on another link. The standby has everything before epoch `from`; the rest is resent. */
  resume(connection: FrameConnection<Frame>, from: number): void {
    this.#connection = connection;
    for (const { parts } of this.#sentFrames.resend(connection, from)) {
      this.#stats.sentBytes += payloadBytesOf(parts);
    }
  }

  /** The time since which the oldest acknowledgement has been outstanding, excluding the time to send its epoch. */
  get waitsSinceMs(): number {
    return this.#sentFrames.waitsSinceMs(this.#connection);
  }

  get backlogBytes(): number {
    return this.#hasEnded ? 0 : this.#connection.backlogBytes;
  }

  get isQueueFull(): boolean {
    return this.backlogBytes > STALL_BACKLOG_BYTES_MAX;
  }

  /** Returns a promise while bulk data has to wait; otherwise undefined. */
  backpressure(): Promise<void> | undefined {
    return this.#backpressureUntil(() => this.#pace.nextAtMs);
  }

  /**
   * Returns a promise while the guest's disk writes and flushes have to wait. They wait for neither the share nor the
   * link while `isStopping` returns true, because the guest is then paused until QEMU has the last reply. With `isAhead`, they
   * otherwise wait for `wakeWrites`.
   */
  writeBackpressure(isStopping: () => boolean, isAhead = false): Promise<void> | undefined {
    if (this.#stall?.isStalled() === true) {
      if (this.isQueueFull) {
        this.end();
        this.#stall.onOverflow();
      }
      return undefined;
    }
    if (isStopping() && this.backlogBytes <= STOP_BACKLOG_BYTES_MAX) {
      return undefined;
    }
    if (isAhead && !isStopping() && !this.#hasEnded) {
      return this.#awaitCapacityOrStop(undefined);
    }
    const backpressure = this.#backpressureUntil(() => (isStopping() ? 0 : this.#writePace.nextAtMs));
    return backpressure === undefined ? undefined : this.#awaitCapacityOrStop(backpressure);
  }

  /** Wakes all waiting disk writes so that they recheck the backpressure, because the guest is being stopped. */
  wakeWrites(): void {
    for (const wake of this.#waitingWrites) {
      wake();
    }
  }

  /**
   * Counts a disk write. Writes may use the whole share, but only half of it while memory or a copy is sent too, so
   * that neither starves the other.
   */
  recordWrite(bytes: number, isBulkActive: boolean): void {
    const share = this.#share === undefined || !isBulkActive ? this.#share : this.#share / 2;
    this.#writePace = chargeLinkPace(this.#writePace, bytes, share, monotonicMs());
  }

  /** The time at which the share allows the next send. */
  get freeAtMs(): number {
    return this.#pace.nextAtMs;
  }

  canSendAtOnce(bytes: number): boolean {
    return this.#share === undefined || this.#isUrgent || isWithinShare(this.#pace, bytes, this.#share, monotonicMs());
  }

  /** The chunk size for an epoch; undefined means the maximum frame size. */
  get chunkBytes(): number | undefined {
    return this.#share === undefined ? undefined : chunkBytesOf(this.#share);
  }

  /** Sends an epoch in chunks, as fast as the share of the links allows and the connection drains. */
  async sendChunks(epoch: number, frames: readonly FrameParts[], startedAtMs: number): Promise<void> {
    const totalBytes = frames.reduce((sum, parts) => sum + payloadBytesOf(parts), 0);
    let sentBytes = 0;
    for (const parts of frames) {
      const chunk = { startedAtMs, sentBytes, totalBytes };
      await this.#awaitShare(() => planChunkTime(this.#pace, chunk));
      await this.#connection.drained();
      this.send(epoch, parts);
      sentBytes += payloadBytesOf(parts);
    }
  }

  /** True if the guest has recently been throttled to its share. */
  get isLimitedToShare(): boolean {
    return isLimitedToShare(this.#usage, monotonicMs());
  }

  #recordUsage(bytes: number, hasWaited: boolean): void {
    this.#usage = recordLinkUsage(this.#usage, { bytes, hasWaited }, this.#share, monotonicMs());
  }

  #backpressureUntil(untilMs: () => number): Promise<void> | undefined {
    if (this.#mustWait(untilMs())) {
      return this.#awaitShare(untilMs);
    }
    return this.#connection.backlogBytes > BACKLOG_BYTES_MAX && !this.#hasEnded
      ? this.#connection.drained()
      : undefined;
  }

  #awaitCapacityOrStop(backpressure: Promise<void> | undefined): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearInterval(poll);
        this.#waitingWrites.delete(wake);
        resolve();
      };
      const poll = setInterval(() => {
        if (this.#stall?.isStalled() === true) {
          wake();
        }
      }, STALL_POLL_MS).unref();
      this.#waitingWrites.add(wake);
      void backpressure?.then(wake);
    });
  }

  #mustWait(untilMs: number): boolean {
    return untilMs > monotonicMs() && !this.#hasEnded && !this.#isUrgent;
  }

  /** Waits until the time that `untilMs` returns, which may change meanwhile. */
  async #awaitShare(untilMs: () => number): Promise<void> {
    while (this.#mustWait(untilMs())) {
      this.#recordUsage(0, true);
      await sleep(Math.min(SHARE_POLL_MS, untilMs() - monotonicMs()));
    }
  }
}
