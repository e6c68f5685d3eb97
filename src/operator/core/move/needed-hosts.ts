/**
 * Exempts a host from isolation if no other node can take its replica, because an unreliable standby is better than none. Other
 * components stay isolated: a resync to a disk that keeps failing would only slow the VM.
 */
import { clearNeededHosts } from "../../../cluster/core/faults/component-faults.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findPlacementFor } from "./side-replacement.ts";
import { findAnyContext } from "../../../cluster/core/sides/pinned-context.ts";

export function exemptNeededHosts(observed: Observed, view: PairView): PairView {
  if (observed.settings.isolatesNeededHosts !== false) {
    return view;
  }
  const isNeeded = (node: string): boolean =>
    view.sides.some((side) => side.node === node && !hasReplacement(observed, view, side));
  return { ...view, faults: clearNeededHosts(view.faults, isNeeded, observed.nowMs) };
}

function hasReplacement(observed: Observed, view: PairView, side: PairSide): boolean {
  const context = findAnyContext(observed, view);
  return context !== undefined && findPlacementFor(context, view, side) !== undefined;
}
