/** The evidence for deleting a VM's volumes on a server that is replaced; see cluster/core/objects/deletion-rule.ts. */
import {
  CHECK_VOLUMES_ANNOTATION,
  parseVolumeCheckRequest,
  type VolumeCheckRequest,
} from "../../api/volume-check-request.ts";
import { isCopyInUse, listProvenCopies } from "../../cluster/core/guest/only-copies.ts";
import { isBehindPeer, isContested } from "../../cluster/core/guest/replica-conflict.ts";
import { isIntactClaim, type Pod } from "../../cluster/core/objects/cluster-objects.ts";
import {
  decideDeletion,
  type DeletionEvidence,
  type DeletionVerdict,
  type Survivor,
} from "../../cluster/core/objects/deletion-rule.ts";
import { parseNotes } from "../../cluster/core/objects/guest-notes.ts";
import { listNodesOf } from "../../cluster/core/objects/neighbours.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { STATE_VOLUME } from "../../cluster/core/objects/persistent-state.ts";
import { needsDecision } from "../../cluster/core/objects/retired-views.ts";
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

/** The node of the replica that stays. If the server has only former volumes of the VM, that is the owner's. */
export function findOtherNode(facts: EvidenceFacts, vm: ProtectedVmView): string | undefined {
  const pair = findPairOf(facts, vm);
  const others = listNodesOf(pair).filter((node) => node !== facts.name);
  return others.find((node) => node === (pair && parseNotes(pair))?.owner?.node) ?? others[0];
}

function readSurvivor(facts: EvidenceFacts, vm: ProtectedVmView): Survivor | undefined {
  const [pair, node] = [findPairOf(facts, vm), findOtherNode(facts, vm)];
  if (pair === undefined || node === undefined) {
    return undefined;
  }
  const writtenUids = parseNotes(pair)?.claims?.[node];
  // The pair has only the writable disks, and none of an edit that waits for a restart.
  const disks = listDisksOf(facts, vm).filter(({ name, isNew }) => !isNew && pair.spec?.disks?.includes(name) === true);
  const isInUse = isCopyInUse(pair, facts.nowMs);
  const isInDoubt = isContested(pair) || (!isInUse && mayLackWrites(pair, node));
  return {
    hadLastWrites: listProvenCopies(pair, facts, facts.nowMs).includes(node) && !isInDoubt,
    isInUse,
    disks: [...disks.map(({ name }) => name), ...(writtenUids?.[STATE_VOLUME] === undefined ? [] : [STATE_VOLUME])],
    writtenUids,
    intactUids: facts.claims.filter(isIntactClaim).flatMap(({ metadata }) => metadata.uid ?? []),
    inspection: readInspection(facts, pair, node),
  };
}

/** For a stopped VM. The replica that an override did not select may have more data, and is retired only once the VM runs. */
const mayLackWrites = (pair: GuestPairView, node: string): boolean =>
  isOwnerByOverride(pair, node) || isBehindPeer(pair, node);

/** True from an override until the replicas are in sync again. */
export function isOwnerByOverride(pair: GuestPairView | undefined, node: string | undefined): boolean {
  const generation = pair?.status?.sides?.find((report) => report.node === node)?.content?.generation;
  return generation?.syncedVersion === 0 && generation.overrideTerm === generation.term;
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

/** A request does not count once the VM runs, even before the operator has removed it. */
export function isCheckRequested(facts: EvidenceFacts, vm: ProtectedVmView): boolean {
  const request = parseVolumeCheckRequest(vm.metadata.annotations?.[CHECK_VOLUMES_ANNOTATION]);
  const pair = findPairOf(facts, vm);
  return request !== undefined && pair !== undefined && !isCopyInUse(pair, facts.nowMs);
}

/** Decides whether the VM can do without its replica on the server, apart from claims that it has not run with. */
export const decideReplicaDeletion = (facts: EvidenceFacts, vm: ProtectedVmView): DeletionVerdict =>
  decideDeletion({ survivor: readSurvivor(facts, vm) });

function readNamedClaim(facts: EvidenceFacts, { vm, claim, disk }: ServerVolume): DeletionEvidence["named"] {
  if (vm === undefined || disk?.isWritable !== true) {
    return undefined;
  }
  const pair = findPairOf(facts, vm);
  const writtenUids = pair && parseNotes(pair)?.claims?.[facts.name];
  return { disk: disk.name, uid: claim?.metadata.uid, writtenUid: writtenUids?.[disk.name], isNew: disk.isNew };
}

/** True for a user's claim with which the VM has never been in sync. It is being refilled, or its engine refuses its other data. */
export function isExchangedClaim(facts: EvidenceFacts, volume: ServerVolume): boolean {
  const named = readNamedClaim(facts, volume);
  return named !== undefined && named.uid !== named.writtenUid;
}

/** `confirmedUids`: the volumes whose loss the user has accepted, because they are retired or lose an override. */
export function decideVolumeDeletion(
  facts: EvidenceFacts,
  volume: ServerVolume,
  confirmedUids: readonly string[],
): DeletionVerdict {
  const { vm, use, retired, claim } = volume;
  const needsConsent = retired !== undefined && needsDecision(retired);
  const verdict = decideDeletion({
    named: readNamedClaim(facts, volume),
    isGivenUp: use === "released" || (needsConsent && confirmedUids.includes(retired.uid)),
    survivor: vm === undefined || needsConsent ? undefined : readSurvivor(facts, vm),
  });
  // The loser of an override still needs a survivor, but that does not have all of its data.
  const isGivenUp = verdict.tag === "permitted" && confirmedUids.some((uid) => uid === claim?.metadata.uid);
  return isGivenUp ? decideDeletion({ isGivenUp }) : verdict;
}
