/**
 * The hardware policy Move: a guest runs on the side whose node predicts no failure. If both or neither do, it stays.
 * It does not move back for several hours, because its own load may have degraded the node.
 *
 * An in-sync standby stays on a degraded node: replacing it would lose protection now, which is the worst that the
 * node's failure could do later. A standby that is not in sync moves to a healthy node, if there is one.
 */
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { listNodeFaults } from "../../../cluster/core/objects/node-problems.ts";
import { EVACUATION_COOLDOWN_MS, formatHardwarePart } from "../../../cluster/core/faults/hardware-faults.ts";
import { listSideHardware, type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { RolePlan } from "../../../cluster/core/pair/pair-roles.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

const findPrediction = (side: PairSide): HardwareFault | undefined =>
  listSideHardware(side).find(({ predictsLoss }) => predictsLoss);

function findOneSidedFault({ settings }: Observed, side: PairSide, other: PairSide): HardwareFault | undefined {
  return settings.hardwarePolicy === "Move" && findPrediction(other) === undefined ? findPrediction(side) : undefined;
}

const isInCooldown = ({ nowMs }: Observed<"nowMs">, { notes }: PairView, node: string): boolean =>
  Math.abs(nowMs - Date.parse(notes.fled?.[node] ?? "")) < EVACUATION_COOLDOWN_MS;

/** Returns the reason for a switchover, if any. A node that is being drained is never the target. */
export function findEvacuationReason(observed: Observed, view: PairView): string | undefined {
  const { primary } = view;
  if (primary === undefined) {
    return undefined;
  }
  const standby = peerOf(view, primary);
  const isEligible =
    standby.state.blocker === undefined && !standby.isEvacuated && !isInCooldown(observed, view, standby.node);
  const fault = isEligible ? findOneSidedFault(observed, primary, standby) : undefined;
  return fault && `${formatHardwarePart(fault.part)} of ${fault.node} predicts a failure (${fault.code})`;
}

/** True if a switchover would move the guest to a node that it must leave again. */
export function shouldAvoidStandby(observed: Observed, view: PairView): boolean {
  const { primary } = view;
  return primary !== undefined && findOneSidedFault(observed, peerOf(view, primary), primary) !== undefined;
}

export const isDegradedSide = ({ settings }: Observed<"settings">, side: PairSide): boolean =>
  settings.hardwarePolicy === "Move" && findPrediction(side) !== undefined;

/**
 * Lists the nodes that should not get a standby. A node's hardware is reported only while it hosts a side, so nodes
 * that this guest recently left count too. Otherwise two degraded nodes would replace each other forever.
 */
export function listDegradedNodes(observed: Observed, view: PairView): readonly string[] {
  const { settings, nodes, others } = observed;
  const reported = others.flatMap(({ hardwareFaults = [] }) => hardwareFaults);
  return (settings.hardwarePolicy === "Move" ? nodes : []).flatMap((node) => {
    const { name } = node.metadata;
    const faults = listNodeFaults(
      node,
      reported.filter((fault) => fault.node === name),
    );
    return isInCooldown(observed, view, name) || faults.some(({ predictsLoss }) => predictsLoss) ? [name] : [];
  });
}

/** Records the degraded node that the guest is leaving, for any reason, and the one whose side is `replaced`. */
export function planEvacuationNote(
  observed: Observed<"nowMs" | "settings">,
  view: PairView,
  { roles, rolesAt }: RolePlan,
  replaced: PairSide | undefined,
): GuestNotes["fled"] {
  const { primary, notes } = view;
  const entryOf = (side: PairSide | undefined, at: string | undefined): readonly (readonly [string, string])[] =>
    side !== undefined && at !== undefined && isDegradedSide(observed, side) ? [[side.node, at]] : [];
  const entries = [
    ...Object.entries(notes.fled ?? {}).filter(([node]) => isInCooldown(observed, view, node)),
    ...entryOf(roles.primary === primary?.node ? undefined : primary, rolesAt),
    ...entryOf(replaced, new Date(observed.nowMs).toISOString()),
  ];
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}
