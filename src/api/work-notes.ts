/** The guest notes of planned work: the trial of a standby's successor, and a switchover that rebooted the VM. */
import { z } from "zod";

export const trialNote = z.object({
  /** The uid of the VMI that the successor would replace. */
  standby: z.string(),
  /** Identifies the launcher and the hook that are tried. */
  target: z.string(),
  /** When the trial began, or when it failed. */
  since: z.string(),
  /** Where the agent looks for the trial's QEMU. */
  node: z.string(),
  namespace: z.string(),
  pods: z.array(z.string()).readonly(),
  /** KubeVirt's first error for the trial VMI. Later ones come from its launcher's exit. */
  syncError: z.string().optional(),
  /** `isFinal`: the successor is known to be another machine. Otherwise it could not be checked. */
  failure: z.object({ isFinal: z.boolean(), message: z.string() }).optional(),
});

export type TrialNote = Readonly<z.output<typeof trialNote>>;

/** It stays after it is cleared, because the agent's report of the reboot stays too. */
export const rebootNote = z.object({ term: z.number(), node: z.string(), at: z.string(), isCleared: z.boolean() });

export type RebootNote = Readonly<z.output<typeof rebootNote>>;
