/**
 * The load of the engine's main thread, through which all pages, disk writes and checkpoints of its VM pass. It shows how near the
 * VM is to a ceiling on this host, whichever of them that is. Pure.
 */

export type EngineLoad = {
  /** The smoothed share of time in which the thread works, or waits for a CPU or for QEMU. */
  readonly busyShare: number;
  readonly isNearCeiling: boolean;
};

/** Each step waits for QEMU and the standby in turn, so a pair reaches its ceiling with the thread busy for about half its time. */
const NEAR_CEILING = { from: 0.4, until: 0.3 };
/** With one sample a second, a burst of a few seconds has no effect. */
const SMOOTHING = 0.1;

export const noEngineLoad: EngineLoad = { busyShare: 0, isNearCeiling: false };

export function observeEngineLoad(load: EngineLoad, sample: number): EngineLoad {
  const busyShare = load.busyShare + SMOOTHING * (sample - load.busyShare);
  return { busyShare, isNearCeiling: busyShare >= (load.isNearCeiling ? NEAR_CEILING.until : NEAR_CEILING.from) };
}
