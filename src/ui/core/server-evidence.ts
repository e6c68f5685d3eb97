/** The evidence for deleting a VM's volumes on a server that is replaced; see cluster/core/objects/deletion-rule.ts. */
import {
  CHECK_VOLUMES_ANNOTATION,
  parseVolumeCheckRequest,
  type VolumeCheckRequest,
} from "../../api/volume-check-request.ts";
import { isCopyInUse, listProvenCopies } from "../../cluster/core/guest/only-copies.ts";
import { isIntactClaim, type Pod } from "../../cluster/core/objects/cluster-objects.ts";
import { decideDeletion, type DeletionVerdict, type Survivor } from "../../cluster/core/objects/deletion-rule.ts";
import { parseNotes } from "../../cluster/core/objects/guest-notes.ts";
import { listNodesOf } from "../../cluster/core/objects/neighbours.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { STATE_VOLUME } from "../../cluster/core/objects/persistent-state.ts";
import type { GuestPairView, ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { findPairOf, listDisksOf, type ServerVolume, type VolumeFacts } from "./server-volumes.ts";

export type EvidenceFacts = VolumeFacts & {
  /** The server that is replaced. */
  readonly name: string;
  readonly nodes: readonly Node[];
  readonly agents: readonly Pod[];
  readonly nowMs: number;
};

/** Long enough for the checks of all VMs, and for a command that is repeated by hand. */
const CHECK_AGE_MAX_MS = 900_000;

export const findOtherNode = (facts: EvidenceFacts, vm: ProtectedVmView): string | undefined =>
  listNodesOf(findPairOf(facts, vm)).find((node) => node !== facts.name);

function readSurvivor(facts: EvidenceFacts, vm: ProtectedVmView): Survivor | undefined {
  const pair = findPairOf(facts, vm);
  const proven = pair && listProvenCopies(pair, facts, facts.nowMs).find((node) => node !== facts.name);
  if (pair === undefined || proven === undefined) {
    return undefined;
  }
  const writtenUids = parseNotes(pair)?.claims?.[proven];
  const disks = listDisksOf(facts, vm).filter(({ isWritable, stage }) => isWritable && stage === "used");
  return {
    node: proven,
    hadLastWrites: true,
    isInUse: isCopyInUse(pair, facts.nowMs),
    disks: [...disks.map(({ name }) => name), ...(writtenUids?.[STATE_VOLUME] === undefined ? [] : [STATE_VOLUME])],
    writtenUids,
    intactUids: facts.claims.filter(isIntactClaim).flatMap(({ metadata }) => metadata.uid ?? []),
    inspection: readInspection(facts, pair, proven),
  };
}

function readInspection(facts: EvidenceFacts, pair: GuestPairView, node: string): Survivor["inspection"] {
  const note = parseNotes(pair)?.volumeCheck;
  if (note === undefined || note.cycle !== pair.spec?.power?.cycle) {
    return undefined;
  }
  const { request } = note;
  const isRecent = Math.abs(facts.nowMs - Date.parse(request.at)) <= CHECK_AGE_MAX_MS;
  const isSameServer = request.node === node && request.bootId === buildCheckRequest(facts, node).bootId;
  return isRecent && isSameServer ? note.state : undefined;
}

export const buildCheckRequest = ({ nodes, nowMs }: EvidenceFacts, node: string): VolumeCheckRequest => ({
  node,
  at: new Date(nowMs).toISOString(),
  bootId: nodes.find(({ metadata }) => metadata.name === node)?.status?.nodeInfo?.bootID,
});

/** An operator of an earlier release leaves the request in place, also after a start. */
export function isCheckRequested(facts: EvidenceFacts, vm: ProtectedVmView): boolean {
  const request = parseVolumeCheckRequest(vm.metadata.annotations?.[CHECK_VOLUMES_ANNOTATION]);
  const pair = findPairOf(facts, vm);
  return request !== undefined && pair !== undefined && !isCopyInUse(pair, facts.nowMs);
}

/** Decides whether the VM can do without its replica on the server, apart from claims that it has not run with. */
export const decideReplicaDeletion = (facts: EvidenceFacts, vm: ProtectedVmView): DeletionVerdict =>
  decideDeletion({ survivor: readSurvivor(facts, vm) });

/** `confirmedUids`: the retired volumes whose loss the user has accepted. */
export function decideVolumeDeletion(
  facts: EvidenceFacts,
  { vm, use, disk, retired }: ServerVolume,
  confirmedUids: readonly string[],
): DeletionVerdict {
  const needsConsent = retired !== undefined && retired.reason !== "Replaced";
  return decideDeletion({
    disk: disk?.isWritable === true ? disk.name : undefined,
    isUnwritten: disk?.stage === "added" && retired === undefined,
    isGivenUp: use === "released" || (needsConsent && confirmedUids.includes(retired.uid)),
    survivor: vm === undefined || needsConsent ? undefined : readSurvivor(facts, vm),
  });
}
