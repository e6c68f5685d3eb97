/** The part of an assignment that names a trial VMI; see cluster/core/sides/successor-trial.ts. Engines do not use it. */
import type { GuestAssignment } from "../../replication/core/assignment.ts";

/** The pods whose QEMU stands for the successor of this node's standby. */
export type TrialPods = { readonly namespace: string; readonly uids: readonly string[] };

export type TrialAssignment = GuestAssignment & { readonly trialPods?: TrialPods | undefined };
