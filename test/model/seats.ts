/**
 * The two quorums of one guest (quorum-seat.ts), explored to the end: every request that either side could ever have
 * made, on any version, may reach either quorum at any moment, any number of times. So no client, network, crash or clock is in the
 * model, and what holds here holds for all of them; only two promises are taken from whoever asks: a first record is asked for at
 * the preferred quorum only, and what is to be settled was really frozen at the other one.
 *
 * Kept beside the two records: what one single quorum would hold that has carried out the same changes and knows nothing of moves.
 *
 * A person may force an owner at either quorum, at any moment, knowing the latest term. Whatever is older than that does not count
 * any more, wherever it is and whatever becomes of it: the other quorum may come back with a record that looks live, and go on
 * changing it. Who reads that one alone is misled, which is what the person has answered for; who reads both never is.
 *
 * In every world a third node tries every change at each quorum that has a record or a reservation. It keeps no promise, and also
 * settles records that it has made up. All of that has to be refused, so it adds no worlds.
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
  /** Whether a person may be among those who ask; there are many more worlds then. */
  readonly hasOverrides: boolean;
};

type Stores = { readonly [Seat in QuorumSeat]: QuorumRecord | undefined };
type SeatWorld = {
  readonly stores: Stores;
  /** All that was ever frozen, by where. */
  readonly frozen: { readonly [Seat in QuorumSeat]: readonly QuorumRecord[] };
  /** Of the one quorum that both together are. */
  readonly whole: QuorumRecord | undefined;
  readonly versionMax: number;
  /** Of the last override; what is older does not count. */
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

/** Every world that so many changes can make, or the first in which something is wrong. */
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

/** What the world is then, or what is wrong. */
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

/** Whoever reads, one quorum or both, never believes anything else than what counts, and with both always finds the way on. */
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
