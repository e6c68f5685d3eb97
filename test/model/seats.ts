/**
 * Exhaustive model of a guest's two quorums (quorum-seat.ts). Any request of either side, on any version, may reach
 * either quorum at any time and any number of times, which covers all clients, networks, crashes and clocks. It assumes
 * only that the first record is created at the preferred quorum, and that a settled record was really frozen at the
 * other one.
 *
 * A reference record tracks what a single quorum would hold after the same changes, without moves.
 *
 * An administrator who knows the latest term may force an owner at either quorum at any time, which supersedes
 * everything older. The other quorum may return with a record that looks live, and keep changing it. A reader of only
 * that one is misled, which is the accepted risk of an override; a reader of both never is.
 *
 * In every world a third node tries every change at each quorum that has a record or a reservation. It ignores both
 * assumptions, and also settles forged records. All of that must be refused, so it adds no worlds.
 */
import {
  decideQuorumRequest,
  type QuorumChange,
  type QuorumDecision,
  type QuorumRecord,
  type QuorumRequest,
  type QuorumSeat,
} from "../../src/replication/core/quorum-record.ts";
import { findSeat, isLive, otherSeat, type SeatFinding } from "../../src/replication/core/quorum-seat.ts";
import { listChangesBy } from "../fixtures/quorum/records.ts";

export type SeatRules = {
  readonly decide: (record: QuorumRecord | undefined, request: QuorumRequest) => QuorumDecision;
  readonly find: typeof findSeat;
};

export const productionSeatRules: SeatRules = { decide: decideQuorumRequest, find: findSeat };

export type SeatLimits = {
  readonly changesMax: number;
  /** Includes manual overrides, which adds many worlds. */
  readonly hasOverrides: boolean;
};

type Stores = { readonly [Seat in QuorumSeat]: QuorumRecord | undefined };
type SeatWorld = {
  readonly stores: Stores;
  /** Every record that was ever frozen, by quorum. */
  readonly frozen: { readonly [Seat in QuorumSeat]: readonly QuorumRecord[] };
  /** The record of the equivalent single quorum. */
  readonly whole: QuorumRecord | undefined;
  readonly versionMax: number;
  /** The version of the last override, which supersedes older ones. */
  readonly forcedVersion: number;
};

export type SeatsExplored = {
  readonly worldsCount: number;
  readonly movesCount: number;
  readonly problem: string | undefined;
};

const SEATS: readonly QuorumSeat[] = ["preferred", "alternate"];
const NODES = ["a", "b"] as const;
const OVERRIDE = { who: "admin", why: "fire", at: "2026-01-31T08:30:00Z" };

/** Explores every world within the limit of changes, and stops at the first violation. */
export function exploreSeats(limits: SeatLimits, rules: SeatRules = productionSeatRules): SeatsExplored {
  const nothing: Stores = { preferred: undefined, alternate: undefined };
  const start: SeatWorld = {
    stores: nothing,
    frozen: { preferred: [], alternate: [] },
    whole: undefined,
    versionMax: 0,
    forcedVersion: 0,
  };
  const seen = new Set([JSON.stringify(start)]);
  let movesCount = 0;
  let level = [start];
  for (let changesCount = 0; changesCount <= limits.changesMax; changesCount += 1) {
    const next: SeatWorld[] = [];
    for (const world of level) {
      const intrusion = findIntrusion(world, rules);
      if (intrusion !== undefined) {
        return { worldsCount: seen.size, movesCount, problem: intrusion };
      }
      for (const [seat, request] of listRequests(world, limits)) {
        movesCount += 1;
        const found = arrive(world, { seat, request, rules });
        if (typeof found === "string") {
          return { worldsCount: seen.size, movesCount, problem: `${found}; ${tell(world, seat, request)}` };
        }
        if (found === world || changesCount === limits.changesMax) {
          continue;
        }
        const key = JSON.stringify(found);
        if (!seen.has(key)) {
          seen.add(key);
          next.push(found);
        }
      }
    }
    level = next;
  }
  return { worldsCount: seen.size, movesCount, problem: undefined };
}

function findIntrusion(world: SeatWorld, { decide }: SeatRules): string | undefined {
  for (const seat of SEATS) {
    const stored = world.stores[seat];
    if (stored === undefined) {
      continue;
    }
    for (const change of listChangesBy("c", stored)) {
      const request = { guest: "g", by: "c", requestId: stored.lastRequestId, expectedVersion: stored.version, change };
      if (decide(stored, request).tag === "granted") {
        return `a third node changes the record; ${tell(world, seat, request)}`;
      }
    }
  }
  return undefined;
}

const tell = ({ stores }: SeatWorld, seat: QuorumSeat, request: QuorumRequest): string =>
  `${request.change.tag} by ${request.by} on ${request.expectedVersion} at the ${seat} one, where ${JSON.stringify(stores)}`;

function* listRequests(
  world: SeatWorld,
  { changesMax, hasOverrides }: SeatLimits,
): Generator<readonly [QuorumSeat, QuorumRequest]> {
  const { forcedVersion, whole } = world;
  const term = hasOverrides ? whole?.term : undefined;
  const versions = Array.from({ length: changesMax + 1 }, (_, version) => version);
  const allVersions = forcedVersion === 0 ? versions : [...versions, ...versions.map((more) => forcedVersion + more)];
  for (const seat of SEATS) {
    for (const by of NODES) {
      const peer = by === "a" ? "b" : "a";
      const plain: readonly QuorumChange[] = [
        ...(seat === "preferred" ? [{ tag: "create", peer } as const] : []),
        ...([{ tag: "takeOver" }, { tag: "runAlone" }, { tag: "declareInSync", epoch: 1 }] as const),
        ...([
          { tag: "handOver", epoch: 1 },
          { tag: "moveAway", to: otherSeat(seat) },
        ] as const),
        ...(whole === undefined ? [] : [{ tag: "moveAway", to: otherSeat(seat), reserveWith: peer } as const]),
        ...world.frozen[otherSeat(seat)].map((record) => ({ tag: "settle", record }) as const),
        ...(term === undefined ? [] : [{ tag: "force", peer, term, override: OVERRIDE } as const]),
      ];
      for (const change of plain) {
        for (const expectedVersion of allVersions) {
          const requestId = `${by}:${expectedVersion}:${change.tag}`;
          yield [seat, { guest: "g", by, requestId, expectedVersion, change }];
        }
      }
    }
  }
}

type Arrival = { readonly seat: QuorumSeat; readonly request: QuorumRequest; readonly rules: SeatRules };

/** Returns the next world, or a violation message. */
function arrive(world: SeatWorld, { seat, request, rules }: Arrival): SeatWorld | string {
  const { stores, frozen, whole, versionMax } = world;
  const decision = rules.decide(stores[seat], request);
  if (decision.tag === "refused" || !decision.changed) {
    return world;
  }
  const { record } = decision;
  if (record.reservedFor !== undefined) {
    const reserved = { ...world, stores: { ...stores, [seat]: record } };
    return findMisread(reserved, rules) ?? reserved;
  }
  const forcedVersion = request.change.tag === "force" ? record.version : world.forcedVersion;
  const counts = record.version >= forcedVersion;
  const after: SeatWorld = {
    stores: { ...stores, [seat]: record },
    frozen: record.movedTo === undefined ? frozen : { ...frozen, [seat]: [...frozen[seat], record] },
    whole: isMove(request.change) || !counts ? whole : record,
    versionMax: Math.max(versionMax, record.version),
    forcedVersion,
  };
  return (counts ? findWrong(world, after, record) : undefined) ?? findMisread(after, rules) ?? after;
}

const isMove = ({ tag }: QuorumChange): boolean => tag === "moveAway" || tag === "settle";

function findWrong({ versionMax, whole }: SeatWorld, after: SeatWorld, record: QuorumRecord): string | undefined {
  const decides = (held: QuorumRecord | undefined): boolean => isLive(held) && held.version >= after.forcedVersion;
  if (decides(after.stores.preferred) && decides(after.stores.alternate)) {
    return "both quorums decide";
  }
  if (record.version <= versionMax) {
    return `version ${record.version} comes after ${versionMax}`;
  }
  const term = whole?.term ?? 0;
  const isForced = record.version === after.forcedVersion;
  if (after.whole?.term !== term && after.whole?.term !== term + 1 && !isForced) {
    return `term ${after.whole?.term ?? 0} comes after ${term}`;
  }
  const isSame = after.whole !== undefined && isSameContent(record, after.whole);
  return isSame ? undefined : "a move changed more than the version";
}

const isSameContent = (one: QuorumRecord, other: QuorumRecord): boolean =>
  [one.owner, one.peer, one.peerState, one.term, one.epoch].join() ===
  [other.owner, other.peer, other.peerState, other.term, other.epoch].join();

/**
 * Checks that a reader of one or both quorums trusts only the current record, and that a reader of both can always proceed.
 */
function findMisread({ stores, whole, forcedVersion }: SeatWorld, { find, decide }: SeatRules): string | undefined {
  const unreachable = { tag: "unreachable" } as const;
  const views: readonly (readonly QuorumSeat[])[] = [SEATS, ["preferred"], ["alternate"]];
  for (const sees of views) {
    const read = (seat: QuorumSeat) =>
      sees.includes(seat) ? ({ tag: "read", record: stores[seat] } as const) : unreachable;
    const found = find({ preferred: read("preferred"), alternate: read("alternate") });
    const hasBoth = sees.length === 2;
    const believed = found.tag === "inForce" ? found.record : found.tag === "settle" ? found.frozen : undefined;
    const isMisled = believed !== undefined && believed.version < forcedVersion && !hasBoth;
    if (believed !== undefined && !isMisled && (whole === undefined || !isSameContent(believed, whole))) {
      return `who reads ${sees.join(" and ")} believes in ${JSON.stringify(believed)}`;
    }
    if (found.tag === "none" && whole !== undefined) {
      return `who reads ${sees.join(" and ")} believes that there is no record`;
    }
    if (found.tag === "unknown" && hasBoth) {
      return "nobody can find out which quorum decides";
    }
    if (found.tag === "settle" && decide(stores[found.seat], settle(found)).tag === "refused") {
      return `nobody can take up what is frozen: ${JSON.stringify(found.frozen)}`;
    }
  }
  return undefined;
}

const settle = ({ frozen, version }: Extract<SeatFinding, { readonly tag: "settle" }>): QuorumRequest => ({
  guest: frozen.guest,
  by: frozen.owner,
  requestId: "reader",
  expectedVersion: version,
  change: { tag: "settle", record: frozen },
});
