/**
 * The rule for the deletion of a VM's volume. The operator, the plugin and the console delete none without a permit from here.
 *
 * A volume may go if no VM has run on it, if a user has given it up, or if a survivor has its data. Reports can show that a replica
 * had the VM's last writes. They cannot show that it still has them, because a node repeats its last report after its disks are
 * gone. So an engine has to have the survivor's volumes open, or to have just inspected them. And none of the claims that the VM
 * wrote to may be gone.
 */
import type { ReplicaContent } from "../../../api/replica-content.ts";

/** The replica that stays. */
export type Survivor = {
  /** The VM's history shows that it got every confirmed write that the volume has. */
  readonly hadLastWrites: boolean;
  /** The VM runs on it, or is mirrored to it now. */
  readonly isInUse: boolean;
  /** The writable disks with which the VM has run. */
  readonly disks: readonly string[];
  /** The uids of the claims that the VM wrote to, by disk; see sides/owner-volumes.ts. */
  readonly writtenUids: Readonly<Record<string, string>> | undefined;
  /** The uids of claims that exist, have their volume, and are not being deleted. */
  readonly intactUids: readonly string[];
  /** What an engine has found on the volumes for this deletion; see operator/core/power/volume-check.ts. */
  readonly inspection?: ReplicaContent["state"] | undefined;
};

/** A claim that the VM's spec names, and that may thus have data from elsewhere. */
type NamedClaim = {
  readonly disk: string;
  readonly uid: string | undefined;
  /** The uid of the claim that the VM wrote to in its place. */
  readonly writtenUid: string | undefined;
  /** The VM gets it only with its next start. */
  readonly isNew: boolean;
};

export type DeletionEvidence = {
  /** Any other volume has only what its replica has received. */
  readonly named?: NamedClaim | undefined;
  /** Set only if no VM has ever run on the volume, so that it has at most a copy of data that is elsewhere. */
  readonly isUnused?: boolean;
  /** Set only if a user has given up this volume, or all of the VM's. */
  readonly isGivenUp?: boolean;
  readonly survivor?: Survivor | undefined;
};

export type DeletionPermit = {
  readonly tag: "permitted";
  readonly proof: "Unused" | "GivenUp" | "SurvivorInUse" | "SurvivorInspected";
};

export type DeletionRefusal = {
  readonly tag: "refused";
  /** Only `Uninspected` can pass without a change to the VM. */
  readonly code: "NoCurrentCopy" | "DiskNotCopied" | "OtherClaims" | "Uninspected" | "Unusable";
};

export type DeletionVerdict = DeletionPermit | DeletionRefusal;

const permit = (proof: DeletionPermit["proof"]): DeletionPermit => ({ tag: "permitted", proof });

const refuse = (code: DeletionRefusal["code"]): DeletionRefusal => ({ tag: "refused", code });

export function decideDeletion({ named, isUnused, isGivenUp, survivor }: DeletionEvidence): DeletionVerdict {
  if (isUnused === true) {
    return permit("Unused");
  }
  if (isGivenUp === true) {
    return permit("GivenUp");
  }
  if (survivor?.hadLastWrites !== true) {
    return refuse("NoCurrentCopy");
  }
  return named === undefined || isCopied(named, survivor) ? decideBySurvivor(survivor) : refuse("DiskNotCopied");
}

/** A claim can be attached or exchanged at any time. It has a copy only once the VM has run with it. */
function isCopied({ disk, uid, writtenUid, isNew }: NamedClaim, { disks, isInUse, writtenUids }: Survivor): boolean {
  const isRecorded = writtenUids?.[disk] !== undefined && writtenUid !== undefined && writtenUid === uid;
  return !isNew && disks.includes(disk) && (isInUse || isRecorded);
}

function decideBySurvivor({ isInUse, disks, writtenUids, intactUids, inspection }: Survivor): DeletionVerdict {
  // Claims are recorded only from the first sync on. The engine's evidence below is needed in any case.
  if (!disks.flatMap((disk) => writtenUids?.[disk] ?? []).every((uid) => intactUids.includes(uid))) {
    return refuse("OtherClaims");
  }
  if (isInUse) {
    return permit("SurvivorInUse");
  }
  if (inspection === undefined) {
    return refuse("Uninspected");
  }
  return inspection === "Consistent" ? permit("SurvivorInspected") : refuse("Unusable");
}

const PROOFS: Readonly<Record<DeletionPermit["proof"], string>> = {
  Unused: "no VM has run on it",
  GivenUp: "a user has given it up",
  SurvivorInUse: "the VM uses a replica that has its data",
  SurvivorInspected: "a check has found its data on the other replica",
};

/** For logs and for the plugin's output. */
export const formatDeletionProof = ({ proof }: DeletionPermit): string => PROOFS[proof];
