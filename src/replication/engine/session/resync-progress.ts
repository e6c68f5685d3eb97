/** Resync progress and time estimate, from periodic samples of the remaining bytes. */
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

/** Tracks the progress of the copy under way, and whether the next one is to be a full one. */
export class ResyncWatch {
  #percent = 0;
  #progress: ResyncProgress | undefined;
  #isFullRequested = false;
  #mustRestart = false;
  #fullResync: string | undefined;

  /** `fullResync` is the request that an earlier engine has already carried out or begun. */
  constructor(fullResync: string | undefined) {
    this.#fullResync = fullResync;
  }

  get percent(): number {
    return this.#percent;
  }

  get progress(): ResyncProgress | undefined {
    return this.#progress;
  }

  /** True if the next copy must be a full one, whatever the standby has. */
  get isFullRequested(): boolean {
    return this.#isFullRequested;
  }

  /** True if the current copy started before a full one was requested. */
  get mustRestart(): boolean {
    return this.#mustRestart;
  }

  /**
   * Takes a request for a full resync, and returns whether it is new and for this side to carry out. Both sides get the
   * request; a standby has nothing to copy, and must not act on it after a takeover.
   */
  acceptFullResync(fullResync: string | undefined, isForPeer: boolean): boolean {
    if (fullResync === undefined || fullResync === this.#fullResync) {
      return false;
    }
    this.#fullResync = fullResync;
    this.#isFullRequested = !isForPeer;
    this.#mustRestart = !isForPeer;
    return !isForPeer;
  }

  /** Call on a standby. A request that came before its role was known must not overwrite the peer after a later takeover. */
  dropRequest(): void {
    this.#isFullRequested = false;
    this.#mustRestart = false;
  }

  /** Call when a copy is scheduled. */
  resetPercent(): void {
    this.#percent = 0;
    this.#progress = undefined;
  }

  /** Call when a copy starts, which satisfies all earlier requests. */
  begin(): void {
    this.#mustRestart = false;
  }

  start(leftBytes: number): void {
    this.#percent = 0;
    this.#progress = startProgress(leftBytes, monotonicMs());
  }

  observe(leftBytes: number): void {
    if (this.#progress !== undefined) {
      this.#progress = observeRemaining(this.#progress, leftBytes, monotonicMs());
      this.#percent = percentOf(this.#progress);
    }
  }

  onCopied(): void {
    this.#isFullRequested = false;
  }

  /** To be called when an epoch was captured: from then on the standby needs nothing more than the epochs. */
  onCaptured(): void {
    this.#percent = 100;
  }
}

export type ResyncProgress = {
  /** The highest remaining size seen. */
  readonly totalBytes: number;
  readonly leftBytes: number;
  readonly seenAtMs: number;
  /** Undefined until it was measured. */
  readonly bytesPerSecond: number | undefined;
};

const SAMPLE_MS_MIN = 500;
/** The weight of the newest measurement in the smoothed rate. */
const WEIGHT = 0.3;

export function startProgress(leftBytes: number, nowMs: number): ResyncProgress {
  return { totalBytes: leftBytes, leftBytes, seenAtMs: nowMs, bytesPerSecond: undefined };
}

export function observeRemaining(progress: ResyncProgress, leftBytes: number, nowMs: number): ResyncProgress {
  const { totalBytes, seenAtMs, bytesPerSecond } = progress;
  if (nowMs - seenAtMs < SAMPLE_MS_MIN) {
    return progress;
  }
  // The rate falls to zero if the guest writes as fast as the copy goes.
  const measured = Math.max(0, ((progress.leftBytes - leftBytes) * 1000) / (nowMs - seenAtMs));
  return {
    totalBytes: Math.max(totalBytes, leftBytes),
    leftBytes,
    seenAtMs: nowMs,
    bytesPerSecond: bytesPerSecond === undefined ? measured : bytesPerSecond + WEIGHT * (measured - bytesPerSecond),
  };
}

/** Returns at most 99, because the rest goes with the first checkpoint; 0 while the total is unknown. */
export function percentOf({ totalBytes, leftBytes }: ResyncProgress): number {
  return totalBytes === 0 ? 0 : Math.min(99, Math.floor(100 * (1 - leftBytes / totalBytes)));
}

/** Returns null while the rate is unknown or the copy makes no progress. */
export function secondsLeftOf({ leftBytes, bytesPerSecond }: ResyncProgress): number | null {
  return bytesPerSecond === undefined || bytesPerSecond < 1 ? null : Math.ceil(leftBytes / bytesPerSecond);
}
