/**
 * A guest's quorum record and its transition rules. Pure; shared by the quorum service, the simulator and the
 * exhaustive model.
 *
 *   create          no record exists yet         term 1, owner = by, Stale
 *   takeOver        by the peer, InSync          owner and peer are swapped, term + 1, Stale
 *   runAlone        by the owner                 Stale: only now may unacknowledged output be released
 *   declareInSync   by the owner                 InSync, at a given epoch
 *   handOver        by the owner, InSync         owner and peer are swapped, term + 1, Stale
 *   replacePeer     by the owner                 a new peer, Stale
 *   moveAway        by the owner or the peer     frozen here; continues at the other quorum (active-quorum.ts)
 *   settle          by the owner or the peer     the other quorum adopts the frozen record
 *   force           by either, manually          owner = by, term + 1, Stale, regardless of the owner (see Override)
 *
 * Only the two nodes that the stored record names can change it. The inactive quorum has no record or an outdated one,
 * so the nodes reserve the VM's name there, and renew that when one of them is replaced (`reserveWith`).
 *
 * Every change is a compare-and-set on the version. That makes delayed, duplicated and reordered requests harmless: of
 * all requests on one version, exactly one is applied. A retry of the request that created the current version is
 * granted again.
 */
import { unreachable } from "../../lib/assert.ts";
import {
  aBoolean,
  aLenientObject,
  aLenientVariant,
  aList,
  aNameOf,
  aNumber,
  aString,
  anEnum,
  optional,
  type Parse,
  type ParsedBy,
  refined,
} from "../../lib/message-parsers.ts";

const TERM_MAX = 1_000_000;

/** A name that is also a file name and an etcd key, and may be `namespace/name`. */
export const aGuestName = refined(
  aString,
  (name) => /^[A-Za-z0-9][-A-Za-z0-9._]{0,99}(?:\/[A-Za-z0-9][-A-Za-z0-9._]{0,99})?$/.test(name),
  "is not NAME or NAMESPACE/NAME, of letters, digits, '-', '.' and '_', at most 100 each",
);
const aNode = aNameOf(253);
const aNodePair = refined(aList(aNode), ({ length }) => length === 2, "is not a list of two nodes") as Parse<
  readonly [string, string]
>;
const aRequestId = aNameOf(128);
/** The record's next version is computed from it, and must remain a safe integer. */
const aForcedTerm = refined(aNumber, (term) => term <= TERM_MAX, `is above ${TERM_MAX}`);
const overrideFields = {
  who: aNameOf(253),
  why: aNameOf(1024),
  at: aNameOf(64),
  /** The selected replica's generation (generation.ts) before the override. Absent if unknown. */
  basis: optional(
    aLenientObject({
      term: aNumber,
      isOwner: aBoolean,
      recordVersion: aNumber,
      termStartVersion: aNumber,
      syncedVersion: aNumber,
      overrideTerm: aNumber,
    }),
  ),
};

/** The two quorums that a guest may have, of which one is active at a time; see active-quorum.ts. */
export type QuorumName = ParsedBy<typeof aQuorumName>;
const aQuorumName = anEnum("preferred", "alternate");

/**
 * A manual override, for a permanently lost quorum or site: an administrator asserts that no other side runs or will
 * run the guest, which cannot be verified here. The version jumps past any that the lost quorum may have reached, so
 * that the new record supersedes any cached one.
 */
export type Override = ParsedBy<typeof anOverride>;
const anOverride = aLenientObject({ ...overrideFields, term: aNumber });

export type QuorumRecord = ParsedBy<typeof aQuorumRecord>;
export const aQuorumRecord = aLenientObject({
  guest: aGuestName,
  /** The version grows with every change of the record. */
  version: aNumber,
  /** The term grows with every change of owner. */
  term: aNumber,
  owner: aNode,
  peer: aNode,
  peerState: anEnum("InSync", "Stale"),
  /** Epoch of the last declareInSync or handOver; 0 until the pair has been in sync. No rule of the quorum reads it. */
  epoch: aNumber,
  /** The request that created this version. */
  lastRequestId: aRequestId,
  /** Set on a frozen record: the quorum that it has moved to. */
  movedTo: optional(aQuorumName),
  /** The latest manual override, retained for auditing. */
  override: optional(anOverride),
  /** On a frozen record: the VM's current nodes, which take precedence over `owner` and `peer`. */
  reservedFor: optional(aNodePair),
});

export type QuorumChange = ParsedBy<typeof aChange>;
const aChange = aLenientVariant({
  create: { peer: aNode },
  takeOver: {},
  runAlone: {},
  declareInSync: { epoch: aNumber },
  handOver: { epoch: aNumber },
  replacePeer: { peer: aNode },
  /**
   * With `reserveWith`, the record is at `to` already, and its nodes are the caller and that one.
   */
  moveAway: { to: aQuorumName, reserveWith: optional(aNode) },
  /** `record` as it was frozen at the other quorum. */
  settle: { record: aQuorumRecord },
  /** `term` is the latest known term. */
  force: { peer: aNode, term: aForcedTerm, override: aLenientObject(overrideFields) },
});

export type QuorumRequest = ParsedBy<typeof aQuorumRequest>;
export const aQuorumRequest = aLenientObject({
  guest: aGuestName,
  /** The requesting node; the service checks it against the certificate. */
  by: aNode,
  requestId: aRequestId,
  /** The version the decision is based on; 0 while there is no record. */
  expectedVersion: aNumber,
  change: aChange,
});

export type QuorumRefusal = ParsedBy<typeof aQuorumRefusal>;
export const aQuorumRefusal = anEnum(
  /** The record has changed; decide again based on the returned one. */
  "VersionMismatch",
  "NoRecord",
  "RecordExists",
  "NotOwner",
  "NotPeer",
  /** The peer's copy is not complete, so it must not run. */
  "PeerStale",
  /** The record has moved to the other quorum. */
  "Moved",
);

export type QuorumDecision =
  | { readonly tag: "granted"; readonly record: QuorumRecord; readonly changed: boolean }
  | { readonly tag: "refused"; readonly reason: QuorumRefusal; readonly record: QuorumRecord | undefined };

/** The result as seen by the requesting side. */
export type QuorumOutcome =
  | QuorumDecision
  /** Definitely not applied: no quorum was reachable, or this side's disks were incomplete. */
  | { readonly tag: "unreachable" }
  /** Sent without a response: it may have been applied, or still may be. */
  | { readonly tag: "unknown" };

/** Evaluates `request` against the current record. */
export function decideQuorumRequest(record: QuorumRecord | undefined, request: QuorumRequest): QuorumDecision {
  const { change, by } = request;
  if (!mayChangeRecord(record, by)) {
    return { tag: "refused", reason: findNonMemberRefusal(record, request), record };
  }
  return change.tag === "moveAway" && change.reserveWith !== undefined
    ? decideReservation(record, request, change.to, change.reserveWith)
    : decideMemberRequest(ignorePlaceholder(record), request);
}

/**
 * Checks whether `node` may change the record. Any node may claim a name without one, because the quorum has no list of VMs.
 */
export const mayChangeRecord = (record: QuorumRecord | undefined, node: string): boolean =>
  record === undefined || (record.reservedFor?.includes(node) ?? isMember(record, node));

/** Returns the record, or undefined for a placeholder, which only carries a reservation. */
export const ignorePlaceholder = (record: QuorumRecord | undefined): QuorumRecord | undefined =>
  record?.version === 0 ? undefined : record;

/** Not a valid node name, so that no engine can settle a placeholder. */
const NO_NODE = "-";

/** Returns the refusal for a node outside the pair. A replaced node learns from it that it has to read the record again. */
function findNonMemberRefusal(
  record: QuorumRecord | undefined,
  { change, expectedVersion }: QuorumRequest,
): QuorumRefusal {
  if (change.tag === "create") {
    return "RecordExists";
  }
  if (record?.version !== expectedVersion) {
    return "VersionMismatch";
  }
  return change.tag === "takeOver" ? "NotPeer" : "NotOwner";
}

/** Reserves the VM's name for two nodes. The version is unchanged, because readers compare it with the other quorum's. */
function decideReservation(
  record: QuorumRecord | undefined,
  { guest, by, expectedVersion }: QuorumRequest,
  movedTo: QuorumName,
  peer: string,
): QuorumDecision {
  const stored: QuorumRecord = record ?? {
    guest,
    version: 0,
    term: 0,
    owner: NO_NODE,
    peer: NO_NODE,
    peerState: "Stale",
    epoch: 0,
    lastRequestId: NO_NODE,
    movedTo,
  };
  if (stored.movedTo === undefined || stored.version !== expectedVersion) {
    return { tag: "refused", reason: "VersionMismatch", record };
  }
  return record !== undefined && mayChangeRecord(record, peer)
    ? { tag: "granted", record, changed: false }
    : granted({ ...stored, reservedFor: by < peer ? [by, peer] : [peer, by] });
}

function decideMemberRequest(record: QuorumRecord | undefined, request: QuorumRequest): QuorumDecision {
  if (record?.lastRequestId === request.requestId && wasWrittenBy(record, request)) {
    return { tag: "granted", record, changed: false };
  }
  if (record === undefined) {
    return decideWithoutRecord(request);
  }
  if (record.version !== request.expectedVersion) {
    return { tag: "refused", reason: request.change.tag === "create" ? "RecordExists" : "VersionMismatch", record };
  }
  return decideChange(record, request);
}

/** After a hand-over the record names the requester as the peer, after most other changes as the owner. */
function wasWrittenBy(record: QuorumRecord, { change, by }: QuorumRequest): boolean {
  if (change.tag === "moveAway" || change.tag === "settle") {
    return isMember(record, by);
  }
  return (change.tag === "handOver" ? record.peer : record.owner) === by;
}

const isMember = ({ owner, peer }: QuorumRecord, node: string): boolean => node === owner || node === peer;

function decideWithoutRecord(request: QuorumRequest): QuorumDecision {
  const { change, expectedVersion } = request;
  if (change.tag === "create" && expectedVersion === 0) {
    return granted(createRecord(request, change.peer));
  }
  if (change.tag === "force") {
    return granted(forceRecord(createRecord(request, change.peer), request, change));
  }
  return change.tag === "settle"
    ? decideSettle(undefined, request, change.record)
    : { tag: "refused", reason: "NoRecord", record: undefined };
}

function decideChange(record: QuorumRecord, request: QuorumRequest): QuorumDecision {
  const { change, by } = request;
  if (change.tag === "create") {
    return { tag: "refused", reason: "RecordExists", record };
  }
  if (change.tag === "settle") {
    return decideSettle(record, request, change.record);
  }
  if (change.tag === "force") {
    return granted(forceRecord(record, request, change));
  }
  if (record.movedTo !== undefined) {
    return { tag: "refused", reason: "Moved", record };
  }
  if (change.tag === "takeOver") {
    return decideTakeOver(record, request);
  }
  const isAllowed = change.tag === "moveAway" || record.owner === by;
  return isAllowed ? decideOwnerChange(record, request, change) : { tag: "refused", reason: "NotOwner", record };
}

/**
 * Adopts a frozen record only if it is newer than the stored one, so a delayed duplicate of an earlier move is refused.
 * An older live record is one that an override abandoned.
 */
function decideSettle(current: QuorumRecord | undefined, request: QuorumRequest, frozen: QuorumRecord): QuorumDecision {
  const isNewer = current === undefined || current.version < frozen.version;
  if (!isNewer) {
    return { tag: "refused", reason: "RecordExists", record: current };
  }
  if (frozen.movedTo === undefined || frozen.guest !== request.guest || !isMember(frozen, request.by)) {
    return { tag: "refused", reason: "NotOwner", record: current };
  }
  return granted(nextVersion(frozen, request, { movedTo: undefined, reservedFor: undefined }));
}

/** An upper bound on the record changes in one term. */
const VERSIONS_PER_TERM = 1_000_000_000;

export function forceRecord(
  before: QuorumRecord,
  request: QuorumRequest,
  { peer, term: knownTerm, override }: Extract<QuorumChange, { readonly tag: "force" }>,
): QuorumRecord {
  const term = Math.max(before.term, knownTerm) + 1;
  const version = Math.max(before.version + 1, VERSIONS_PER_TERM * term);
  const forced = {
    owner: request.by,
    peer,
    term,
    peerState: "Stale",
    movedTo: undefined,
    reservedFor: undefined,
  } as const;
  return { ...nextVersion(before, request, { ...forced, override: { ...override, term } }), version };
}

function decideTakeOver(record: QuorumRecord, request: QuorumRequest): QuorumDecision {
  if (record.peer !== request.by) {
    return { tag: "refused", reason: "NotPeer", record };
  }
  return record.peerState === "InSync"
    ? granted(changeOwner(record, request, record.epoch))
    : { tag: "refused", reason: "PeerStale", record };
}

function decideOwnerChange(
  record: QuorumRecord,
  request: QuorumRequest,
  change: Exclude<QuorumChange, { readonly tag: "create" | "takeOver" | "settle" | "force" }>,
): QuorumDecision {
  switch (change.tag) {
    case "runAlone":
      return granted(nextVersion(record, request, { peerState: "Stale" }));
    case "declareInSync":
      return granted(nextVersion(record, request, { peerState: "InSync", epoch: change.epoch }));
    case "replacePeer":
      return granted(nextVersion(record, request, { peer: change.peer, peerState: "Stale" }));
    case "moveAway":
      return granted(nextVersion(record, request, { movedTo: change.to }));
    case "handOver":
      return record.peerState === "InSync"
        ? granted(changeOwner(record, request, change.epoch))
        : { tag: "refused", reason: "PeerStale", record };
    default:
      return unreachable(change);
  }
}

function granted(record: QuorumRecord): QuorumDecision {
  return { tag: "granted", record, changed: true };
}

function createRecord({ guest, by, requestId }: QuorumRequest, peer: string): QuorumRecord {
  return { guest, version: 1, term: 1, owner: by, peer, peerState: "Stale", epoch: 0, lastRequestId: requestId };
}

function nextVersion(record: QuorumRecord, request: QuorumRequest, change: Partial<QuorumRecord>): QuorumRecord {
  return { ...record, ...change, version: record.version + 1, lastRequestId: request.requestId };
}

function changeOwner(record: QuorumRecord, request: QuorumRequest, epoch: number): QuorumRecord {
  const swapped = { owner: record.peer, peer: record.owner, term: record.term + 1, peerState: "Stale", epoch } as const;
  return nextVersion(record, request, swapped);
}
