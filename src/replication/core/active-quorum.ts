/**
 * Active quorum selection for a guest with a preferred and an alternate quorum, each with its own store.
 *
 * A compare-and-set covers only one store, so only one quorum is active at a time. The record itself states which, and
 * changing that is an ordinary compare-and-set at the active quorum:
 *
 *   preferred:  version 7, live      moveAway -> version 8, movedTo alternate: frozen, refuses everything from here on
 *   alternate:  nothing                                     settle -> version 9, live: an exact copy of the frozen record
 *
 * Between the two steps neither is active. Any reader that finds only the frozen record performs the second step, which
 * is idempotent because it is refused if a newer record exists. So despite lost, delayed or duplicated messages:
 *
 * - at most one of the two records is live, and its version is higher than any earlier one at either quorum;
 * - a move changes nothing but the version.
 *
 * The state machines therefore see one quorum whose version sometimes increases spontaneously. test/model/dual-quorum.test.ts
 * checks both properties exhaustively, and the exhaustive model checks that the state machines tolerate such versions.
 *
 * A live record is authoritative without reading the other quorum. A frozen or missing one is inconclusive by itself.
 *
 * A move needs the active quorum: an unreachable one may return, or be partitioned from one side only, which would give
 * each side its own quorum. So the record is moved early, when one site loses contact or before a shutdown. If the
 * active quorum is lost, a healthy pair continues but cannot fail over, as with a single quorum. An administrator who
 * knows that the loss is permanent may force a record at the other one (quorum-record.ts, Override).
 *
 * If it returns anyway, its record still looks live. A reader of both sees that it is older, even while the forced
 * record is frozen for a move there, which then overwrites it.
 */
import { type QuorumRecord, type QuorumName, ignorePlaceholder } from "./quorum-record.ts";

export type RecordReading =
  { readonly tag: "read"; readonly record: QuorumRecord | undefined } | { readonly tag: "unreachable" };

export type RecordReadings = { readonly [Name in QuorumName]: RecordReading };

export type ActiveQuorumResult =
  | { readonly tag: "inForce"; readonly quorum: QuorumName; readonly record: QuorumRecord }
  /** A move is incomplete: this quorum must adopt the record that is frozen at the other one. */
  | { readonly tag: "settle"; readonly quorum: QuorumName; readonly frozen: QuorumRecord; readonly version: number }
  /** The guest has no record; its first is created at the preferred quorum. */
  | { readonly tag: "none" }
  /** The quorum that has the information does not respond. */
  | { readonly tag: "unknown" };

export const otherQuorum = (quorum: QuorumName): QuorumName => (quorum === "preferred" ? "alternate" : "preferred");

/** Returns true if the record exists and is not frozen. */
export const isLive = (record: QuorumRecord | undefined): record is QuorumRecord =>
  record !== undefined && record.movedTo === undefined;

export function findActiveQuorum(readings: RecordReadings): ActiveQuorumResult {
  const preferred = recordOf(readings.preferred);
  const newest = findNewest(preferred, recordOf(readings.alternate));
  if (newest === undefined) {
    // The first record is always created at the preferred quorum, so if that has none, there never was one.
    return { tag: readings.preferred.tag === "read" ? "none" : "unknown" };
  }
  return newest.movedTo === undefined
    ? { tag: "inForce", quorum: newest === preferred ? "preferred" : "alternate", record: newest }
    : findIncompleteMove(readings, newest);
}

const findNewest = (one: QuorumRecord | undefined, other: QuorumRecord | undefined): QuorumRecord | undefined =>
  (one?.version ?? 0) > (other?.version ?? 0) ? one : other;

function findIncompleteMove(readings: RecordReadings, frozen: QuorumRecord): ActiveQuorumResult {
  const quorum = frozen.movedTo ?? "preferred";
  return readings[quorum].tag === "read"
    ? { tag: "settle", quorum, frozen, version: recordOf(readings[quorum])?.version ?? 0 }
    : { tag: "unknown" };
}

const recordOf = (reading: RecordReading): QuorumRecord | undefined =>
  reading.tag === "read" ? ignorePlaceholder(reading.record) : undefined;

/** Reachability of a guest's quorums from one side; undefined while not reported. */
export type QuorumReachability = { readonly [Name in QuorumName]: boolean | undefined };

/**
 * Chooses the quorum that both sides can reach: the preferred one if both qualify, the current one if neither does.
 * Moves are limited to one per minute, in case a quorum flaps.
 */
export function chooseActiveQuorum(
  current: QuorumName,
  reports: readonly QuorumReachability[],
  sinceMoveMs: number,
): QuorumName {
  const isReachable = (quorum: QuorumName): boolean =>
    reports.length === 2 && reports.every((report) => report[quorum] === true);
  const isUnreachable = (quorum: QuorumName): boolean => reports.some((report) => report[quorum] === false);
  const desired = current === "alternate" && isReachable("preferred") ? "preferred" : otherQuorum(current);
  if (sinceMoveMs < MOVE_COOLDOWN_MS || !isReachable(desired)) {
    return current;
  }
  return desired === "preferred" || isUnreachable(current) ? desired : current;
}

const MOVE_COOLDOWN_MS = 60_000;
