/**
 * Conversion of a GuestPair into one node's engine assignment and role request.
 *
 * Both agents use the same spec, so disks and links have the same names and order on both sides. Addresses and disk
 * locations are per node.
 *
 * A node that has ever read the guest's quorum record never creates an initial one, whatever the roles: if the record
 * were deleted, that would boot a second guest while the first runs on the other node.
 */
import type { GuestPair } from "../../api/guest-pair.ts";
import { parsePin } from "../../api/pinned-machine.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import { type OverrideRequest, parseOverrideRequest, requestAnnotations } from "../../api/requests.ts";
import { credentialFileName, RECOVERY_CREDENTIALS_DIRECTORY } from "../../api/recovery-credentials.ts";
import { qemuDeviceOf } from "../../api/vmi-contract.ts";
import type { GuestAssignment, Link, Quorums } from "../../replication/core/assignment.ts";
import type { QuorumName } from "../../replication/core/quorum-record.ts";
import type { RecoverySpec } from "../../replication/core/journal/recovery-spec.ts";
import {
  type GuestNotes,
  isPairPending,
  parseNotes,
  readRecordedTerm,
  readHeldClaims,
} from "../../cluster/core/objects/guest-notes.ts";
import { parseMacAddresses } from "../../api/mac-addresses.ts";
import type { TrialAssignment } from "./trial-pods.ts";

/** Reference to the GuestPair whose status the agent writes. */
export type PairObject = {
  readonly namespace: string;
  readonly name: string;
  readonly generation: number;
  /** The RPO; undefined without disaster recovery. */
  readonly recoveryObjectiveSeconds?: number | undefined;
  /** The digest of the hardware description that the operator has stored. */
  readonly pinnedDigest?: string | undefined;
};

/** Requests for a guest that are not part of its engine's startup configuration. */
export type RoleRequest = {
  readonly guest: string;
  readonly object: PairObject;
  /** The roles apply only if their term is later than that of the quorum's record. */
  readonly roles: { readonly term: number; readonly primary: string };
  /** The node whose QEMU is to be killed once, if it is the primary and in sync; undefined unless requested. */
  readonly failoverFrom: string | undefined;
  /** Start a guest that has shut itself down. */
  readonly isStartRequested: boolean;
  /** An override of the quorum in favour of this node; undefined unless requested. */
  readonly override?: OverrideRequest | undefined;
  /** The term for which the failover or the override was requested; undefined if that is unknown. */
  readonly requestTerm?: number | undefined;
  /** The override selects other volumes than this node had last. */
  readonly hasOtherVolumes?: true | undefined;
  /** The term of an override whose retired volumes on this node a user has released. */
  readonly releasedTerm?: number | undefined;
  /** The latest term of the quorum's record that either side has ever reported. */
  readonly latestTerm: number;
  /** The desired active quorum; undefined for a guest without quorums of its own. */
  readonly activeQuorum?: QuorumName | undefined;
  /** The MAC addresses to filter unless this node is the primary (standby-filter.ts). */
  readonly filteredMacs?: readonly string[] | undefined;
};

export type PlannedGuest = {
  readonly assignment: TrialAssignment;
  readonly request: RoleRequest;
};

type PairContext = {
  readonly object: PairObject;
  readonly annotations: Readonly<Record<string, string>>;
  readonly recoveryDirectory: string;
};

/**
 * `annotations` and `object` come from the object's metadata. `recoveryDirectory` is an on-disk directory for data not
 * yet sent to the vault. Returns undefined if the node is not in the pair, or the pair is still pending.
 */
export function planPair(
  { spec, status }: Pick<GuestPair, "spec" | "status">,
  { object, annotations, recoveryDirectory }: PairContext,
  node: string,
): PlannedGuest | undefined {
  const own = spec.sides.find((side) => side.node === node);
  const peer = spec.sides.find((side) => side.node !== node);
  const notes = parseNotes({ metadata: { annotations } });
  if (own === undefined || peer === undefined || isPairPending(notes)) {
    return undefined;
  }
  const { guest, mode, port, checkpoint, failover, roles } = spec;
  // A pair that was restored from a backup has no status, but its annotations show that the guest has run.
  const recordedTerm = readRecordedTerm(notes);
  const reports = status?.sides ?? [];
  const hadRecord = recordedTerm > 0 || reports.some((side) => side.node === node && side.term > 0);
  return {
    assignment: {
      guest,
      mode,
      peerNode: peer.node,
      firstPrimary: hadRecord ? peer.node : roles.primary,
      port,
      links: encodeLinks(own, peer),
      disks: encodeDisks(spec, notes, own),
      diskSizes: spec.diskSizes,
      ...encodeClaims(notes, own.vmi.name),
      ...encodeCd(notes, node),
      qemu: { tag: "pod", namespace: own.vmi.namespace, instance: own.vmi.name },
      launcherPods: readLauncherPods(notes, node),
      ...encodeHold(notes, peer.node),
      ...encodeAgentTasks(notes, node),
      checkpoint,
      failover,
      tracker: "auto",
      isReleasing: spec.intent === "Release",
      ...encodePower(spec),
      ...encodeColdStart(spec, notes, node),
      ...encodeQuorums(spec),
      uplinks: own.uplinks,
      ...encodeCapacity(own, peer),
      fullResync: spec.fullResync,
      verify: spec.verify,
      recovery: encodeRecoverySpec(spec.recovery, recoveryDirectory),
      ...encodeMigration({ spec, status }, node),
    },
    request: {
      guest,
      object: {
        ...object,
        recoveryObjectiveSeconds: spec.recovery?.objectiveSeconds,
        ...omitUndefined({ pinnedDigest: parsePin(annotations).digest }),
      },
      roles,
      failoverFrom: annotations[requestAnnotations.failoverFrom],
      isStartRequested: annotations[requestAnnotations.start] === "true",
      override: findOverride(annotations, node),
      ...readOverrideNote(notes, node),
      latestTerm: Math.max(recordedTerm, ...reports.map(({ term }) => term)),
      activeQuorum: spec.quorum?.inForce,
      filteredMacs: findFilteredMacs(spec, annotations, node),
    },
  };
}

type LinkEnds = Pick<GuestPair["spec"]["sides"][number], "links">;

const encodeLinks = (own: LinkEnds, peer: LinkEnds): Link[] =>
  own.links.map(({ name, host }, index) => ({ name, localHost: host, peerHost: peer.links[index]?.host ?? "" }));

function encodeDisks(
  spec: GuestPair["spec"],
  notes: GuestNotes | undefined,
  { node, vmi }: GuestPair["spec"]["sides"][number],
): GuestAssignment["disks"] {
  const isUserClaim = (disk: string): boolean =>
    (notes?.origin === node && notes.copiedToOrigin?.includes(disk) !== true) ||
    readHeldClaims(notes, vmi.name)?.has(disk) === true;
  return spec.disks.map((id) => ({
    id,
    device: qemuDeviceOf(id),
    ...(spec.podDisks?.includes(id) === true ? { isOfPod: true } : {}),
    ...(isUserClaim(id) && notes?.copied?.includes(id) === true ? { isOriginal: true } : {}),
  }));
}

const encodeClaims = (notes: GuestNotes | undefined, vmi: string): Pick<GuestAssignment, "claims"> =>
  omitUndefined({ claims: notes?.blockClaims?.[vmi] });

function encodeCd(notes: GuestNotes | undefined, node: string): Pick<GuestAssignment, "cd"> {
  const note = notes?.cdDrive;
  return note === undefined
    ? {}
    : { cd: { claim: note.claim, pod: note.pod?.node === node ? note.pod.uid : undefined } };
}

const encodePower = ({ power }: GuestPair["spec"]): Pick<GuestAssignment, "power"> =>
  power === undefined ? {} : { power: { state: power.state, cycle: power.cycle } };

function encodeColdStart(
  { power }: GuestPair["spec"],
  notes: GuestNotes | undefined,
  node: string,
): Pick<GuestAssignment, "coldStart"> {
  if (power !== undefined && power.cycle === notes?.checkCycle) {
    return { coldStart: "Check" };
  }
  const note = notes?.coldStart;
  return note === undefined ? {} : { coldStart: note.node === node && note.mayClaim ? "Claim" : "Wait" };
}

const readLauncherPods = (notes: GuestNotes | undefined, node: string): GuestAssignment["launcherPods"] =>
  notes?.launcherPods && (notes.launcherPods[node] ?? []);

/**
 * Holds a restored replica until its peer runs the VM. By then the operator has released it, or has withdrawn its pod. The hold
 * begins before the replica gets a pod, so an agent that misses later updates still lets no primary overwrite it.
 */
function encodeHold(notes: GuestNotes | undefined, peerNode: string): Pick<GuestAssignment, "isHeld"> {
  const { restoredClaims, otherVolumesOn } = notes?.override ?? {};
  return restoredClaims !== undefined && otherVolumesOn === peerNode ? { isHeld: true } : {};
}

function encodeTrialPods(notes: GuestNotes | undefined, node: string): Pick<TrialAssignment, "trialPods"> {
  const trial = notes?.trial;
  return trial?.node === node && trial.pods.length > 0
    ? { trialPods: { namespace: trial.namespace, uids: trial.pods } }
    : {};
}

function encodeAgentTasks(
  notes: GuestNotes | undefined,
  node: string,
): Pick<TrialAssignment, "trialPods" | "liveness"> {
  const { probe, addresses = {} } = notes?.liveness ?? {};
  return {
    ...encodeTrialPods(notes, node),
    ...omitUndefined({ liveness: probe && { probe, address: addresses[node] } }),
  };
}

function encodeRecoverySpec(recovery: GuestPair["spec"]["recovery"], directory: string): RecoverySpec | undefined {
  if (recovery === undefined) {
    return undefined;
  }
  const [certPath, keyPath, caPath] = (["tls.crt", "tls.key", "ca.crt"] as const).map(
    (entry) => `${RECOVERY_CREDENTIALS_DIRECTORY}/${credentialFileName(recovery.policy, entry)}`,
  ) as [string, string, string];
  return { ...recovery, tls: { certPath, keyPath, caPath }, directory };
}

function encodeMigration(
  { spec: { liveProtection, sides }, status }: Pick<GuestPair, "spec" | "status">,
  node: string,
): Pick<GuestAssignment, "migration"> {
  const instance = sides.find((side) => side.node === liveProtection?.sourceNode)?.vmi;
  if (liveProtection === undefined || instance === undefined) {
    return {};
  }
  const { attempt, sourceNode, maxPauseMs, calledOff: isCalledOff = false } = liveProtection;
  const hasMoved = (status?.sides ?? []).some(
    ({ node: reporter, liveProtection: progress }) =>
      reporter === node && progress?.attempt === attempt && progress.phase === "Moved",
  );
  const role = sourceNode === node ? "source" : "target";
  return { migration: { attempt, role, instance, maxPauseMs, isCalledOff, hasMoved } };
}

/** A VM runs without an engine at the source of a migration, and after its release. */
function findFilteredMacs(
  { intent, liveProtection }: GuestPair["spec"],
  annotations: Readonly<Record<string, string>>,
  node: string,
): readonly string[] | undefined {
  const macs = parseMacAddresses(annotations);
  return macs.length === 0 || intent === "Release" || liveProtection?.sourceNode === node ? undefined : macs;
}

function readOverrideNote(
  notes: GuestNotes | undefined,
  node: string,
): Pick<RoleRequest, "requestTerm" | "hasOtherVolumes" | "releasedTerm"> {
  const { otherVolumesOn, released } = notes?.override ?? {};
  return omitUndefined({
    requestTerm: notes?.requestTerm,
    hasOtherVolumes: otherVolumesOn === node || undefined,
    releasedTerm: released?.node === node ? released.term : undefined,
  });
}

function findOverride(annotations: Readonly<Record<string, string>>, node: string): OverrideRequest | undefined {
  const override = parseOverrideRequest(annotations[requestAnnotations.forceOwner]);
  return override?.node === node ? override : undefined;
}

type Side = GuestPair["spec"]["sides"][number];

function encodeCapacity(own: Side, peer: Side): Pick<GuestAssignment, "linkCapacity"> {
  const [ownMiBPerSecond, peerMiBPerSecond] = [own.linkMiBPerSecond, peer.linkMiBPerSecond];
  return ownMiBPerSecond === undefined && peerMiBPerSecond === undefined
    ? {}
    : { linkCapacity: { ownMiBPerSecond, peerMiBPerSecond } };
}

function encodeQuorums({ quorum }: GuestPair["spec"]): { readonly quorums?: Quorums } {
  return quorum === undefined ? {} : { quorums: { preferred: quorum.preferred, alternate: quorum.alternate ?? [] } };
}
