/** Failback of a guest that was recovered in this cluster: the request annotation and the status. */
import type { z } from "zod";
import { counter, oneOf, struct, text, time, integerInRange } from "./fields.ts";

/**
 * Annotation of a ProtectedVM with `recoverFrom`. "true" requests a failback; removing it cancels the failback if the
 * vault agrees. With "abandon" a user declares that the vault is lost and that the guest runs at no other site. That also
 * applies to a superseded guest at its source site; see superseded-guard.ts.
 */
export const FAILBACK_ANNOTATION = "twinrun.dev/return";

/**
 * A failback ID has the ProtectedVM's uid and the time. The match is strict: a standalone guest may be named "return-desk".
 */
export const isFailbackId = (uid: string): boolean =>
  /^return-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-\w+$/.test(uid);

/**
 * The Secret, in the installation's namespace, with which couriers authenticate to this site's vault. The operator
 * populates it if the chart installs the vault. The vault accepts it only for failbacks that the operator has
 * registered.
 */
export const FAILBACK_SECRET = "twinrun-return-tls";

export const FAILBACK_MESSAGE_LENGTH_MAX = 2_048;

export const failbackStatus = struct({
  id: text(63).describe("The vault's ID of this failback."),
  phase: oneOf(["Asked", "Sending", "Copying", "Stopping", "Finishing", "Returned", "CalledOff", "Overtaken"]).describe(
    "Asked: the vault has not accepted yet. Sending: the vault receives the VM's changes. Copying: the source site " +
      "receives them while the VM runs. Stopping: the VM is paused and the rest is sent. Finishing: the source site receives " +
      "the rest. Returned: that site owns the VM again. CalledOff: cancelled; the VM stays here. Overtaken: the " +
      "VM was started elsewhere during the failback, and stays stopped here.",
  ),
  message: text(FAILBACK_MESSAGE_LENGTH_MAX).describe("A human-readable description of the phase."),
  obstacle: text(FAILBACK_MESSAGE_LENGTH_MAX).optional().describe("What blocks the failback, with the fix."),
  since: time().describe("When the failback was requested."),
  vault: struct({
    host: text(253).describe("The host name or IP address."),
    port: integerInRange(1, 65_535).describe("The TCP port."),
  })
    .optional()
    .describe("Where the VM's nodes reach the vault; absent until the vault has agreed."),
  crossedBytes: counter().optional().describe("The number of bytes sent to the source site."),
}).describe(`The VM's failback to its source site, requested by the annotation ${FAILBACK_ANNOTATION}.`);

export type FailbackStatus = z.output<typeof failbackStatus>;

/** The guest is paused here, because another site has it or is about to. */
export const isPausedForFailback = (status: Pick<FailbackStatus, "phase"> | undefined): boolean =>
  ["Finishing", "Returned", "Overtaken"].includes(status?.phase ?? "");
