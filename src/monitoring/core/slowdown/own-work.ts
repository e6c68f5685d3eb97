/** Whether the guest itself does more than before: computes more, or changes more memory. */
import { type Layer } from "../../../api/monitoring-status.ts";
import { type Comparison } from "./time-parts.ts";

/**
 * How many times more pages a checkpoint has because the guest changes more. Checkpoints that are merely rarer have more pages
 * too, so the pages of a second must have grown as well. Less than twice as many is the ordinary scatter of a guest's work.
 */
export function pagesFactorOf({ now: { checkpoint: now }, before: { checkpoint: before } }: Comparison): number {
  if (now === undefined || before === undefined || before.pagesCount === 0) {
    return 1;
  }
  const factor = now.pagesCount / before.pagesCount;
  return factor >= 2 && factor * now.perMs >= 2 * before.perMs ? factor : 1;
}

/** From here on requests queue inside the guest. */
const BUSY = 0.8;
const MORE_WORK = 1.5;

/** Whether the guest gets clearly more processor time than before. Nobody has then taken any from it. */
export const worksMore = ({ now, before }: Comparison): boolean =>
  now.vcpus !== undefined && before.vcpus !== undefined && now.vcpus.run > MORE_WORK * before.vcpus.run;

/** Whether the guest's processors are hardly ever idle, and that because they do more work, not because they get less time. */
function isBusyByItself(comparison: Comparison): boolean {
  const { now, before, usual } = comparison;
  if (now.vcpus === undefined || before.vcpus === undefined) {
    return false;
  }
  // A virtual processor cannot be wanted during a pause, nor while it needs QEMU's main thread and that thread waits.
  const stood =
    (now.checkpoint === undefined ? 0 : now.checkpoint.pauseMs * now.checkpoint.perMs) + (now.mainLoop?.wait ?? 0);
  const wanted = (now.vcpus.run + now.vcpus.wait) / now.vcpusCount;
  return wanted > BUSY * (1 - Math.min(0.5, stood)) && (usual === now || worksMore(comparison));
}

/** Processors that were wanted all the time while the service was well cannot be wanted more, so more work shows in no figure. */
export const hidesOwnWork = ({ now, before: { vcpus, vcpusCount }, usual }: Comparison): boolean =>
  usual !== now && vcpus !== undefined && (vcpus.run + vcpus.wait) / vcpusCount > BUSY;

/** The layer of the work that keeps the guest's processors busy; undefined if they are not busy, or the work is not known. */
export function layerOfOwnWork(comparison: Comparison): Layer | undefined {
  // A program that changes much memory keeps the processors busy too, and only the checkpoints tell the two apart.
  if (!isBusyByItself(comparison) || (comparison.isHeld && comparison.now.checkpoint === undefined)) {
    return undefined;
  }
  return pagesFactorOf(comparison) > 1 ? "GuestMemory" : "GuestLoad";
}
