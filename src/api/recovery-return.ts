/** The way back of a guest that was recovered in this cluster: how it is asked for, and what the status says of it. */
import { type z } from "zod";
import { counter, oneOf, struct, text, time, wholeNumber } from "./fields.ts";

/**
 * On a ProtectedVM with `recoverFrom`. While it is "true" the guest is to return to its former site; taking it away calls that off,
 * which the vault has to agree to. With "abandon" a person says that the vault is lost and the guest does not run there.
 */
export const RETURN_ANNOTATION = "twinrun.dev/return";

/** A return is called after the uid of its ProtectedVM and the time. A guest on plain hosts may well be called "return-desk". */
export const isReturnId = (uid: string): boolean => /^return-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-\w+$/.test(uid);

/**
 * The Secret with the site's certificate that couriers show to the vault of this site, in the namespace of the installation. The
 * operator fills it where the chart installs the vault. The vault takes nothing with it but the returns that the operator has named.
 */
export const RETURN_SECRET = "twinrun-return-tls";

export const RETURN_SENTENCE_MAX = 2_048;

export const returnStatus = struct({
  id: text(63).describe("What the vault calls this return."),
  phase: oneOf(["Asked", "Sending", "Copying", "Stopping", "Finishing", "Returned", "CalledOff", "Overtaken"]).describe(
    "Asked: the vault has not agreed yet. Sending: the vault gets what the guest has written here. Copying: the former site " +
      "gets it, while the guest runs on. Stopping: the guest stands still and sends the rest. Finishing: the former site gets " +
      "the rest. Returned: the guest belongs to that site again. CalledOff: the guest stays here. Overtaken: the " +
      "ProtectedVM is being deleted, and the guest was started elsewhere during the return.",
  ),
  message: text(RETURN_SENTENCE_MAX).describe("The phase in words."),
  obstacle: text(RETURN_SENTENCE_MAX).optional().describe("What the return waits for, with the remedy."),
  since: time().describe("When the return was asked for."),
  vault: struct({
    host: text(253).describe("The host name or IP address."),
    port: wholeNumber(1, 65_535).describe("The TCP port."),
  })
    .optional()
    .describe("Where the guest's nodes reach the vault; absent until the vault has agreed."),
  crossedBytes: counter().optional().describe("How much has crossed the line to the former site."),
}).describe(`The guest's return to its former site, which the annotation ${RETURN_ANNOTATION} asks for.`);

export type ReturnStatus = z.output<typeof returnStatus>;

/** The guest stands still here, with its last point at the vault. */
export const hasLeft = (status: Pick<ReturnStatus, "phase"> | undefined): boolean =>
  status?.phase === "Finishing" || status?.phase === "Returned";
