/**
 * What the policy Move makes of hardware that predicts a failure: the guest runs on the side whose node predicts none. If both do,
 * or neither, no side is better, so a guest never goes back and forth.
 *
 * The standby stays on an ailing node. To replace it costs the guest its protection at once, which is the worst that the failure of
 * that node could do later.
 */
import { type HardwareFault } from "../../api/hardware-fault.ts";
import { sayPart } from "../faults/hardware-faults.ts";
import { listSideHardware, type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import { type Observed } from "../guest/plan-vocabulary.ts";

const findPrediction = (side: PairSide): HardwareFault | undefined =>
  listSideHardware(side).find(({ predictsLoss }) => predictsLoss);

function findWhyWorse({ settings }: Observed, side: PairSide, other: PairSide): HardwareFault | undefined {
  return settings.hardwarePolicy === "Move" && findPrediction(other) === undefined ? findPrediction(side) : undefined;
}

/** Why the guest is to be handed over. It is not sent to a node that is being emptied, from which it would have to come back. */
export function findWhyToFlee(observed: Observed, view: PairView): string | undefined {
  const { primary } = view;
  if (primary === undefined) {
    return undefined;
  }
  const standby = peerOf(view, primary);
  const isOpen = standby.state.obstacle === undefined && !standby.isEvacuated;
  const fault = isOpen ? findWhyWorse(observed, primary, standby) : undefined;
  return fault && `${sayPart(fault.part)} of ${fault.node} predicts a failure (${fault.code})`;
}

/** Whether a hand-over would bring the guest to a node that it has to leave again. */
export function isStandbyShunned(observed: Observed, view: PairView): boolean {
  const { primary } = view;
  return primary !== undefined && findWhyWorse(observed, peerOf(view, primary), primary) !== undefined;
}
