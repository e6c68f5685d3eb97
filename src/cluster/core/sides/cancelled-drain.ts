/**
 * A drain that was cancelled. KubeVirt leaves its request in the status of the instance; left there it would move or end the guest
 * when somebody cordons the node the next time, for whatever reason.
 */
import { type Json } from "../../../lib/json-merge.ts";
import { type PairSide } from "../guest/pair-view.ts";
import { type Action } from "../guest/plan-types.ts";

/** Takes the request out of an instance, as `virtctl evacuate-cancel` does. */
export const WITHOUT_REQUEST: Json = { status: { evacuationNodeName: null } };

export const planDrainCancelled = ({ isDrainCancelled, vmiName }: PairSide): readonly Action[] =>
  isDrainCancelled
    ? [{ tag: "patchObject", kind: "VirtualMachineInstance", name: vmiName, patch: WITHOUT_REQUEST }]
    : [];
