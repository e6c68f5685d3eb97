/** The parts of an assignment that engines do not use: the trial VMI of a renewal and the liveness probe. */
import type { GuestAssignment } from "../../replication/core/assignment.ts";
import type { LivenessAssignment } from "./liveness-track.ts";

/** The pods whose QEMU stands for the successor of this node's standby. */
export type TrialPods = { readonly namespace: string; readonly uids: readonly string[] };

export type TrialAssignment = GuestAssignment & {
  readonly trialPods?: TrialPods | undefined;
  readonly liveness?: LivenessAssignment | undefined;
};
