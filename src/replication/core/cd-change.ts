/**
 * The rules for changing the CD of a running VM. The device state has no medium, so the engines agree on it themselves:
 *
 * 1. A session has one CD, which `syncBegin` names by its content. The primary changes it only while it is `alone`: the quorum then
 *    forbids a takeover, and no session exists.
 * 2. A standby changes its CD only when a session begins, which ends its claim to the earlier state. It acknowledges nothing, and
 *    takes nothing over, until that CD is in its drive.
 *
 * So a standby always resumes a state with the CD that the guest had in it. Both replicas store the image before the session is
 * ended, which leaves the VM unprotected only for an incremental resync.
 *
 *   copy the image --> wait for the standby's copy --> open the tray --> end the session --> change the CD --> resync
 */
import { aString, refined } from "../../lib/message-parsers.ts";

/** The uid of the claim from which an image was read, and the SHA-256 of its content. It is part of a file name. */
export const isCdId = (text: string): boolean => /^[-0-9a-z]{1,64}[.][0-9a-f]{64}$/.test(text);
export const aCdId = refined(aString, isCdId, "is not the ID of a CD");

export const claimOfCd = (id: string): string => id.slice(0, id.indexOf("."));

/** Undefined for an empty drive. */
export const claimInDrive = (inserted: string | undefined): string | undefined =>
  inserted === undefined ? undefined : claimOfCd(inserted);

/** In base64, a part fits into a message. */
export const CD_PART_BYTES = 32 * 1024;

export type CdRequest = {
  /** The uid of the claim whose image belongs into the drive. Undefined: the drive is to be empty. */
  readonly claim?: string | undefined;
  /** The uid of a pod on this node that has the image open. */
  readonly pod?: string | undefined;
};

export type CdReport = {
  /** The uid of the claim whose image is in the drive. */
  readonly claim?: string | undefined;
  /** The uid of the claim that `message` is about; undefined for an ejection. */
  readonly request?: string | undefined;
  readonly message?: string | undefined;
  /** The change waits for a user. */
  readonly isBlocked?: boolean | undefined;
};

export type CdFacts = {
  readonly request: CdRequest;
  readonly inserted: string | undefined;
  /** The images of this replica. */
  readonly stored: readonly string[];
  /** The images of the standby. Undefined if none is connected. */
  readonly peerStored: readonly string[] | undefined;
  /** The name of the primary's state. */
  readonly state: string;
  /** The quorum responds, and this replica has no fault for which it would leave the VM to its standby. */
  readonly canRunAlone: boolean;
};

export type CdStep =
  | { readonly tag: "none" }
  | { readonly tag: "wait"; readonly for: "image" | "standby" | "resync" | "quorum" }
  /** `id` is undefined for an ejection. */
  | { readonly tag: "change"; readonly id: string | undefined };

/** Decides the primary's next step. */
export function decideCdStep({ request, inserted, stored, peerStored, state, canRunAlone }: CdFacts): CdStep {
  if (request.claim === claimInDrive(inserted)) {
    return { tag: "none" };
  }
  const id = stored.find((each) => claimOfCd(each) === request.claim);
  if (request.claim !== undefined && id === undefined) {
    return { tag: "wait", for: "image" };
  }
  if (id !== undefined && peerStored?.includes(id) === false) {
    return { tag: "wait", for: "standby" };
  }
  if (state === "alone") {
    return { tag: "change", id };
  }
  if (state !== "protected") {
    return { tag: "wait", for: "resync" };
  }
  // Otherwise the end of the session would pause the VM, or even reboot it on the standby.
  return canRunAlone ? { tag: "change", id } : { tag: "wait", for: "quorum" };
}

export type CdNeed = {
  readonly claim: string;
  readonly id?: string;
  /** The image is in the primary's drive, so the VM is unprotected until the standby has it. */
  readonly isInserted?: boolean;
};

/**
 * Finds the image that a replica has to get next. A standby first needs the exact content of the primary's CD. It also takes the
 * primary's copy of a requested claim, in case the claim was written to after it had read it itself.
 */
export function findMissingCd(
  // Stryker disable next-line ArrayDeclaration: only images of the requested claim count
  { request, stored, peerStored = [] }: Pick<CdFacts, "request" | "stored" | "peerStored">,
  primary: { readonly inserted: string | undefined } | undefined,
): CdNeed | undefined {
  const { claim } = request;
  const isRequested = (id: string): boolean => claimOfCd(id) === claim;
  const exact = primary === undefined ? [] : [primary.inserted ?? [], peerStored.filter(isRequested)].flat();
  const id = exact.find((each) => !stored.includes(each));
  if (id !== undefined) {
    // Stryker disable next-line OptionalChaining: only a standby needs an exact image
    return { claim: claimOfCd(id), id, isInserted: id === primary?.inserted };
  }
  return claim === undefined || stored.some(isRequested) ? undefined : { claim };
}

/** The images that may be deleted. `inUse` are those in the drives of both replicas. */
export const listUnusedCds = (
  { request, stored }: Pick<CdFacts, "request" | "stored">,
  inUse: readonly (string | undefined)[],
): readonly string[] => stored.filter((id) => !inUse.includes(id) && claimOfCd(id) !== request.claim);

/** A kubelet evicts pods when less than 15 % of the node's disk is free, and first those that use the most, like this VM's. */
const EVICTION_FREE_PERCENT = 15;
/** A new CD leaves a reserve. A standby may use it, because a kubelet lets unused container images fill its disk that far. */
const NEW_CD_FREE_PERCENT = 20;
const CD_BYTES_MAX = 64 * 2 ** 30;

/** Returns why an image must not be stored on this file system, with the fix. */
export function findCdSpaceProblem(
  { bytes, isInserted }: { readonly bytes: number } & Pick<CdNeed, "isInserted">,
  disk: { readonly freeBytes: number; readonly totalBytes: number },
): string | undefined {
  if (bytes > CD_BYTES_MAX) {
    return "the image is larger than 64 GiB; attach it as a disk instead";
  }
  const percent = isInserted === true ? EVICTION_FREE_PERCENT : NEW_CD_FREE_PERCENT;
  const missingMiB = Math.ceil((bytes + (percent / 100) * disk.totalBytes - disk.freeBytes) / 2 ** 20);
  return missingMiB > 0
    ? `its copy would leave less than ${percent} % of the kubelet's disk free; free ${missingMiB} MiB there`
    : undefined;
}
