/**
 * The rule for the deletion of a VM's volume. The operator, the plugin and the console delete none without a permit from here.
 *
 * A volume may go if it never had data, if a user has given it up, or if a survivor has its data. Reports can show that a replica
 * had the VM's last writes. They cannot show that it still has them, because a node repeats its last report after its disks are
 * gone. So the survivor's claims have to be those that the VM wrote to, and an engine has to have them open or to have just
 * inspected them.
 */
import type { ReplicaContent } from "../../../api/replica-content.ts";

/** The replica that stays. */
export type Survivor = {
  readonly node: string;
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
  /** What an engine has found on the volumes for this deletion; see sides/volume-check.ts. */
  readonly inspection?: ReplicaContent["state"] | undefined;
};

export type DeletionEvidence = {
  /** The disk whose data the volume has. Without it, the volume counts as a part of a whole replica. */
  readonly disk?: string | undefined;
  /** Set only if the way in which the volume was made shows that no VM has written to it. */
  readonly isUnwritten?: boolean;
  /** Set only if a user has given up this volume, or all of the VM's. */
  readonly isGivenUp?: boolean;
  readonly survivor?: Survivor | undefined;
};

export type DeletionPermit = {
  readonly tag: "permitted";
  readonly proof: "Unwritten" | "GivenUp" | "SurvivorInUse" | "SurvivorInspected";
};

export type DeletionRefusal = {
  readonly tag: "refused";
  /** Only `Uninspected` can pass without a change to the VM. */
  readonly code: "NoCurrentCopy" | "DiskNotCopied" | "OtherClaims" | "Uninspected" | "Unusable";
};

export type DeletionVerdict = DeletionPermit | DeletionRefusal;

const permit = (proof: DeletionPermit["proof"]): DeletionPermit => ({ tag: "permitted", proof });

const refuse = (code: DeletionRefusal["code"]): DeletionRefusal => ({ tag: "refused", code });

export function decideDeletion({ disk, isUnwritten, isGivenUp, survivor }: DeletionEvidence): DeletionVerdict {
  if (isUnwritten === true) {
    return permit("Unwritten");
  }
  if (isGivenUp === true) {
    return permit("GivenUp");
  }
  if (survivor?.hadLastWrites !== true) {
    return refuse("NoCurrentCopy");
  }
  return disk === undefined || survivor.disks.includes(disk) ? decideBySurvivor(survivor) : refuse("DiskNotCopied");
}

function decideBySurvivor({ isInUse, disks, writtenUids, intactUids, inspection }: Survivor): DeletionVerdict {
  // Claims are recorded from the first sync on. Until then only their use identifies them.
  const isIntact = (uid: string | undefined): boolean => (uid === undefined ? isInUse : intactUids.includes(uid));
  if (!disks.every((disk) => isIntact(writtenUids?.[disk]))) {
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
  Unwritten: "no VM has written to it",
  GivenUp: "a user has given it up",
  SurvivorInUse: "the VM uses a replica that has its data",
  SurvivorInspected: "a check has found its data on the other replica",
};

/** For logs and for the plugin's output. */
export const formatDeletionProof = ({ proof }: DeletionPermit): string => PROOFS[proof];
