/**
 * When a new VM may begin to use its nodes. Engines run in the agent's pod, where no quota counts them. So a VM gets engines and a
 * second replica only after the API server has admitted the pod of its first replica, and the scheduler has found room for it.
 */
import { type PairView } from "../guest/pair-view.ts";
import { planLauncherPods } from "./launcher-pods.ts";

/** Agents of earlier releases start engines at once; the VM is not new any more when they report. */
export const awaitsAdmission = (view: PairView): boolean =>
  view.notes.isPending === true && view.isNew && !(view.pair.spec.roles.primary in planLauncherPods(view));
