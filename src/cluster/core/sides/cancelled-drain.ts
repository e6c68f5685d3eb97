/**
 * Cleanup after a cancelled drain. KubeVirt leaves the evacuation request in the VMI's status, where it would move or
 * stop the guest the next time the node is cordoned.
 */
import type { Json } from "../../../lib/json-merge.ts";
import type { PairSide } from "../guest/pair-view.ts";
import type { Action } from "../guest/plan-types.ts";

/** Clears the request, as `virtctl evacuate-cancel` does. */
export const CANCEL_EVACUATION_PATCH: Json = { status: { evacuationNodeName: null } };

export const planDrainCancelled = ({ isDrainCancelled, vmiName }: PairSide): readonly Action[] =>
  isDrainCancelled
    ? [{ tag: "patchObject", kind: "VirtualMachineInstance", name: vmiName, patch: CANCEL_EVACUATION_PATCH }]
    : [];
