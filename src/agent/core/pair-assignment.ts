/**
 * What a GuestPair means for one of its nodes: the assignment of its engine, and what is wished for besides.
 *
 * Both agents make their half from the same spec, so the names of disks and links and the order of both are equal on both sides;
 * addresses, and where a disk is, are each node's own.
 *
 * A node that has once read the guest's record never makes a first one, whatever the roles say: if somebody deleted the record, a
 * second guest would come of it while the first one runs on the other node.
 */
import { type GuestPair } from "../../api/guest-pair.ts";
import { type OverrideRequest, parseOverrideRequest, requestAnnotations } from "../../api/requests.ts";
import { nameCredential, RECOVERY_CREDENTIALS_DIRECTORY } from "../../api/recovery-credentials.ts";
import { qemuDeviceOf } from "../../api/vmi-contract.ts";
import { type GuestAssignment, type Link, type Quorums } from "../../replication/core/assignment.ts";
import { type QuorumSeat } from "../../replication/core/quorum-record.ts";
import { type RecoveryOrder } from "../../replication/core/journal/recovery-order.ts";
import { type GuestNotes, isPairPending, parseNotes, readNotedTerm } from "../../cluster/core/objects/guest-notes.ts";
import { parseMacAddresses } from "../../api/mac-addresses.ts";

/** The object that a guest comes from, as far as an agent writes to it. */
export type PairObject = {
  readonly namespace: string;
  readonly name: string;
  readonly generation: number;
  /** How old the newest recovery point may become; undefined where none are made. */
  readonly recoveryObjectiveSeconds?: number | undefined;
};

/** Wishes for a guest that its engine does not read at its start. */
export type RoleRequest = {
  readonly guest: string;
  readonly object: PairObject;
  /** The roles count only if their term is later than that of the quorum's record. */
  readonly roles: { readonly term: number; readonly primary: string };
  /** The node whose QEMU is to be killed once, if it is the primary and in sync; undefined when nobody asks. */
  readonly failoverFrom: string | undefined;
  /** Whether a guest that shut itself down is to start again. */
  readonly isStartAsked: boolean;
  /** An override of the quorum in favour of this node; undefined when nobody wants one. */
  readonly override?: OverrideRequest | undefined;
  /** The latest term of the quorum's record that either side has ever reported. */
  readonly latestTerm: number;
  /** The quorum that is to be in force; undefined for a guest without quorums of its own. */
  readonly quorumSeat?: QuorumSeat | undefined;
  /** The MAC addresses to filter unless this node is the primary (standby-filter.ts). */
  readonly filteredMacs?: readonly string[] | undefined;
};

export type PlannedGuest = {
  readonly assignment: GuestAssignment;
  readonly wish: RoleRequest;
};

/**
 * `annotations` and `object` come from the object's metadata; `recoveryDirectory` is on a disk of the node, for what is not at the
 * vault yet. Undefined when the node is no side of the pair, or the pair is still pending.
 */
export function planPair(
  { spec, status }: Pick<GuestPair, "spec" | "status">,
  {
    object,
    annotations,
    recoveryDirectory,
  }: {
    readonly object: PairObject;
    readonly annotations: Readonly<Record<string, string>>;
    readonly recoveryDirectory: string;
  },
  node: string,
): PlannedGuest | undefined {
  const own = spec.sides.find((side) => side.node === node);
  const peer = spec.sides.find((side) => side.node !== node);
  const notes = parseNotes({ metadata: { annotations } });
  if (own === undefined || peer === undefined || isPairPending(notes)) {
    return undefined;
  }
  const { guest, mode, port, checkpoint, failover, roles } = spec;
  // A pair that was restored from a backup has no status, but its notes show that the guest has run.
  const notedTerm = readNotedTerm(notes);
  const reports = status?.sides ?? [];
  const hadRecord = notedTerm > 0 || reports.some((side) => side.node === node && side.term > 0);
  const links = own.links.map(({ name, host }, index): Link => ({
    name,
    localHost: host,
    peerHost: peer.links[index]?.host ?? "",
  }));
  return {
    assignment: {
      guest,
      mode,
      peerNode: peer.node,
      firstPrimary: hadRecord ? peer.node : roles.primary,
      port,
      links,
      disks: spec.disks.map((id) => ({
        id,
        device: qemuDeviceOf(id),
        ...(spec.podDisks?.includes(id) === true ? { isOfPod: true } : {}),
      })),
      qemu: { tag: "pod", namespace: own.vmi.namespace },
      launcherPods: readLauncherPods(notes, node),
      checkpoint,
      failover,
      tracker: "auto",
      isReleasing: spec.intent === "Release",
      ...encodeQuorums(spec),
      uplinks: own.uplinks,
      ...encodeCapacity(own, peer),
      fullResync: spec.fullResync,
      verify: spec.verify,
      recovery: encodeRecoveryOrder(spec.recovery, recoveryDirectory),
      ...encodeMigration({ spec, status }, node),
    },
    wish: {
      guest,
      object: { ...object, recoveryObjectiveSeconds: spec.recovery?.objectiveSeconds },
      roles,
      failoverFrom: annotations[requestAnnotations.failoverFrom],
      isStartAsked: annotations[requestAnnotations.start] === "true",
      override: findOverride(annotations, node),
      latestTerm: Math.max(notedTerm, ...reports.map(({ term }) => term)),
      quorumSeat: spec.quorum?.inForce,
      filteredMacs: findFilteredMacs(spec, annotations, node),
    },
  };
}

const readLauncherPods = (notes: GuestNotes | undefined, node: string): GuestAssignment["launcherPods"] =>
  notes?.launcherPods && (notes.launcherPods[node] ?? []);

function encodeRecoveryOrder(recovery: GuestPair["spec"]["recovery"], directory: string): RecoveryOrder | undefined {
  if (recovery === undefined) {
    return undefined;
  }
  const [certPath, keyPath, caPath] = (["tls.crt", "tls.key", "ca.crt"] as const).map(
    (entry) => `${RECOVERY_CREDENTIALS_DIRECTORY}/${nameCredential(recovery.policy, entry)}`,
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
    ({ node: reporter, liveProtection: told }) =>
      reporter === node && told?.attempt === attempt && told.phase === "Moved",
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
