/**
 * What the policy Move makes of hardware that predicts a failure: the guest runs on the side whose node predicts none. If both do,
 * or neither, no side is better. Nor does a guest flee back for some hours, for its own load may be what makes a node ail.
 *
 * A standby that is in sync stays on an ailing node. To replace it costs the guest its protection at once, which is the worst that
 * the failure of that node could do later. One that is not in sync goes to a sound node, if there is one.
 */
import { type HardwareFault } from "../../../api/hardware-fault.ts";
import { type GuestNotes } from "../objects/guest-notes.ts";
import { listNodeFaults } from "../objects/node-problems.ts";
import { NO_RETURN_MS, sayPart } from "../faults/hardware-faults.ts";
import { listSideHardware, type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import { type Observed } from "../guest/plan-types.ts";
import { type RolePlan } from "./pair-roles.ts";

const findPrediction = (side: PairSide): HardwareFault | undefined =>
  listSideHardware(side).find(({ predictsLoss }) => predictsLoss);

function findWhyWorse({ settings }: Observed, side: PairSide, other: PairSide): HardwareFault | undefined {
  return settings.hardwarePolicy === "Move" && findPrediction(other) === undefined ? findPrediction(side) : undefined;
}

const hasFled = ({ nowMs }: Observed, { notes }: PairView, node: string): boolean =>
  Math.abs(nowMs - Date.parse(notes.fled?.[node] ?? "")) < NO_RETURN_MS;

/** Why the guest is to be handed over. It is not sent to a node that is being emptied, from which it would have to come back. */
export function findWhyToFlee(observed: Observed, view: PairView): string | undefined {
  const { primary } = view;
  if (primary === undefined) {
    return undefined;
  }
  const standby = peerOf(view, primary);
  const isOpen = standby.state.obstacle === undefined && !standby.isEvacuated && !hasFled(observed, view, standby.node);
  const fault = isOpen ? findWhyWorse(observed, primary, standby) : undefined;
  return fault && `${sayPart(fault.part)} of ${fault.node} predicts a failure (${fault.code})`;
}

/** Whether a hand-over would bring the guest to a node that it has to leave again. */
export function isStandbyShunned(observed: Observed, view: PairView): boolean {
  const { primary } = view;
  return primary !== undefined && findWhyWorse(observed, peerOf(view, primary), primary) !== undefined;
}

export const isAilingSide = ({ settings }: Observed, side: PairSide): boolean =>
  settings.hardwarePolicy === "Move" && findPrediction(side) !== undefined;

/**
 * The nodes that should not get a standby. What an agent sees is known only while its node has a side of some guest, so a node that
 * this guest has left counts too: else two ailing nodes would take each other's place for ever.
 */
export function listAilingNodes(observed: Observed, view: PairView): readonly string[] {
  const { settings, nodes, others } = observed;
  const reported = others.flatMap(({ hardwareFaults = [] }) => hardwareFaults);
  return (settings.hardwarePolicy === "Move" ? nodes : []).flatMap((node) => {
    const { name } = node.metadata;
    const faults = listNodeFaults(
      node,
      reported.filter((fault) => fault.node === name),
    );
    return hasFled(observed, view, name) || faults.some(({ predictsLoss }) => predictsLoss) ? [name] : [];
  });
}

/** Notes the ailing node that the guest is asked to leave, for whatever reason, and the one whose side is `replaced`. */
export function planFledNote(
  observed: Observed,
  view: PairView,
  { roles, rolesAt }: RolePlan,
  replaced: PairSide | undefined,
): GuestNotes["fled"] {
  const { primary, notes } = view;
  const noteOf = (side: PairSide | undefined, at: string | undefined): readonly (readonly [string, string])[] =>
    side !== undefined && at !== undefined && isAilingSide(observed, side) ? [[side.node, at]] : [];
  const entries = [
    ...Object.entries(notes.fled ?? {}).filter(([node]) => hasFled(observed, view, node)),
    ...noteOf(roles.primary === primary?.node ? undefined : primary, rolesAt),
    ...noteOf(replaced, new Date(observed.nowMs).toISOString()),
  ];
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}
