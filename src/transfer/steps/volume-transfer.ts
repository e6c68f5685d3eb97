/** Copies to or from a volume in the cluster, with retries that resume an interrupted transfer. */
import { setTimeout as sleep } from "node:timers/promises";
import { backOff } from "../../lib/backoff.ts";
import { formatImageBytes } from "../core/image-limits.ts";
import type { BlockStore, CopyProgress } from "./block-copy.ts";
import { RemoteVolume } from "./remote-volume.ts";
import type { TransferSession } from "./transfer-session.ts";
import { isTransient, openVolumeStream, startTransferPod, type TransferPod } from "./transfer-pod.ts";

export type Transfer = {
  readonly pod: TransferPod;
  /** The minimum size to which the disk is extended; 0 leaves it unchanged. */
  readonly bytes: number;
  readonly copy: (volume: BlockStore, onProgress: (progress: CopyProgress) => void) => Promise<CopyProgress>;
};

/** Consecutive attempts without progress before the transfer fails. */
const ATTEMPTS_MAX = 8;
const BACKOFF_MS_MAX = 30_000;

/** Returns what was sent in all attempts together. */
export async function transfer(session: TransferSession, { pod, bytes, copy }: Transfer): Promise<CopyProgress> {
  const { terminal, signal } = session;
  let [sentBytes, failures] = [0, 0];
  for (;;) {
    try {
      await startTransferPod(session, pod);
      const volume = await RemoteVolume.open(await openVolumeStream(session, pod), bytes);
      try {
        const track = trackProgress((line, fraction) => {
          terminal.showProgress(`${pod.volume.claim}: ${line}`, fraction);
        });
        let attemptSentBytes = 0;
        const done = await copy(volume, (progress) => {
          failures = progress.sentBytes > attemptSentBytes ? 0 : failures;
          sentBytes += progress.sentBytes - attemptSentBytes;
          attemptSentBytes = progress.sentBytes;
          track(progress);
        });
        await volume.close();
        return { ...done, sentBytes };
      } finally {
        volume.abort();
      }
    } catch (error) {
      failures += 1;
      if (!isTransient(error) || failures >= ATTEMPTS_MAX || signal.aborted) {
        throw error;
      }
      terminal.log(`${(error as Error).message}; trying again`);
      await sleep(backOff({ firstMs: 500, maxMs: BACKOFF_MS_MAX }, failures), undefined, { signal });
    }
  }
}

const MIB = 2 ** 20;

/** Formats a progress line with the average rate. */
function trackProgress(show: (line: string, fraction: number) => void): (progress: CopyProgress) => void {
  const startedAtMs = performance.now();
  return ({ doneBytes, allBytes, sentBytes }) => {
    const seconds = Math.max(0.001, (performance.now() - startedAtMs) / 1_000);
    const perSecond = doneBytes / seconds;
    const remainingSeconds = Math.ceil((allBytes - doneBytes) / Math.max(1, perSecond));
    const percent = allBytes === 0 ? 100 : Math.floor((100 * doneBytes) / allBytes);
    show(
      `${percent}% of ${formatImageBytes(allBytes)}, ${formatImageBytes(sentBytes)} sent, ` +
        `${Math.round(perSecond / MIB)} MiB/s, ${remainingSeconds} s left`,
      doneBytes / Math.max(1, allBytes),
    );
  };
}
