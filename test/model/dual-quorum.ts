/**
 * Exhaustive model of a guest's two quorums (active-quorum.ts). Any request of either side, on any version, may reach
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
  type QuorumName,
} from "../../src/replication/core/quorum-record.ts";
import {
  findActiveQuorum,
  isLive,
  otherQuorum,
  type ActiveQuorumResult,
} from "../../src/replication/core/active-quorum.ts";
import { listChangesBy } from "../fixtures/quorum/records.ts";

export type DualQuorumRules = {
  readonly decide: (record: QuorumRecord | undefined, request: QuorumRequest) => QuorumDecision;
  readonly find: typeof findActiveQuorum;
};

export const productionDualQuorumRules: DualQuorumRules = { decide: decideQuorumRequest, find: findActiveQuorum };

export type DualQuorumLimits = {
  readonly changesMax: number;
  /** Includes manual overrides, which adds many worlds. */
  readonly hasOverrides: boolean;
};

type Stores = { readonly [Name in QuorumName]: QuorumRecord | undefined };
type DualQuorumWorld = {
  readonly stores: Stores;
  /** Every record that was ever frozen, by quorum. */
  readonly frozen: { readonly [Name in QuorumName]: readonly QuorumRecord[] };
  /** The record of the equivalent single quorum. */
  readonly reference: QuorumRecord | undefined;
  readonly versionMax: number;
  /** The version of the last override, which supersedes older ones. */
  readonly forcedVersion: number;
};

export type DualQuorumResult = {
  readonly worldsCount: number;
  readonly movesCount: number;
  readonly problem: string | undefined;
};

const QUORUMS: readonly QuorumName[] = ["preferred", "alternate"];
const NODES = ["a", "b"] as const;
const OVERRIDE = { who: "admin", why: "fire", at: "2026-01-31T08:30:00Z" };

/** Explores every world within the limit of changes, and stops at the first violation. */
export function exploreDualQuorum(
  limits: DualQuorumLimits,
  rules: DualQuorumRules = productionDualQuorumRules,
): DualQuorumResult {
  const nothing: Stores = { preferred: undefined, alternate: undefined };
  const start: DualQuorumWorld = {
    stores: nothing,
    frozen: { preferred: [], alternate: [] },
    reference: undefined,
    versionMax: 0,
    forcedVersion: 0,
  };
  const seen = new Set([JSON.stringify(start)]);
  let movesCount = 0;
  let level = [start];
  for (let changesCount = 0; changesCount <= limits.changesMax; changesCount += 1) {
    const next: DualQuorumWorld[] = [];
    for (const world of level) {
      const intrusion = findIntrusion(world, rules);
      if (intrusion !== undefined) {
        return { worldsCount: seen.size, movesCount, problem: intrusion };
      }
      for (const [quorum, request] of listRequests(world, limits)) {
        movesCount += 1;
        const found = applyRequest(world, { quorum, request, rules });
        if (typeof found === "string") {
          return { worldsCount: seen.size, movesCount, problem: `${found}; ${formatRequest(world, quorum, request)}` };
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

function findIntrusion(world: DualQuorumWorld, { decide }: DualQuorumRules): string | undefined {
  for (const quorum of QUORUMS) {
    const stored = world.stores[quorum];
    if (stored === undefined) {
      continue;
    }
    for (const change of listChangesBy("c", stored)) {
      const request = { guest: "g", by: "c", requestId: stored.lastRequestId, expectedVersion: stored.version, change };
      if (decide(stored, request).tag === "granted") {
        return `a third node changes the record; ${formatRequest(world, quorum, request)}`;
      }
    }
  }
  return undefined;
}

const formatRequest = ({ stores }: DualQuorumWorld, quorum: QuorumName, request: QuorumRequest): string =>
  `${request.change.tag} by ${request.by} on ${request.expectedVersion} at the ${quorum} one, where ${JSON.stringify(stores)}`;

function* listRequests(
  world: DualQuorumWorld,
  { changesMax, hasOverrides }: DualQuorumLimits,
): Generator<readonly [QuorumName, QuorumRequest]> {
  const { forcedVersion, reference } = world;
  const term = hasOverrides ? reference?.term : undefined;
  const versions = Array.from({ length: changesMax + 1 }, (_, version) => version);
  const allVersions = forcedVersion === 0 ? versions : [...versions, ...versions.map((more) => forcedVersion + more)];
  for (const quorum of QUORUMS) {
    for (const by of NODES) {
      const peer = by === "a" ? "b" : "a";
      const plain: readonly QuorumChange[] = [
        ...(quorum === "preferred" ? [{ tag: "create", peer } as const] : []),
        ...([{ tag: "takeOver" }, { tag: "runAlone" }, { tag: "declareInSync", epoch: 1 }] as const),
        ...([
          { tag: "handOver", epoch: 1 },
          { tag: "moveAway", to: otherQuorum(quorum) },
        ] as const),
        ...(reference === undefined ? [] : [{ tag: "moveAway", to: otherQuorum(quorum), reserveWith: peer } as const]),
        ...world.frozen[otherQuorum(quorum)].map((record) => ({ tag: "settle", record }) as const),
        ...(term === undefined ? [] : [{ tag: "force", peer, term, override: OVERRIDE } as const]),
      ];
      for (const change of plain) {
        for (const expectedVersion of allVersions) {
          const requestId = `${by}:${expectedVersion}:${change.tag}`;
          yield [quorum, { guest: "g", by, requestId, expectedVersion, change }];
        }
      }
    }
  }
}

type Arrival = { readonly quorum: QuorumName; readonly request: QuorumRequest; readonly rules: DualQuorumRules };

/** Returns the next world, or a violation message. */
function applyRequest(world: DualQuorumWorld, { quorum, request, rules }: Arrival): DualQuorumWorld | string {
  const { stores, frozen, reference, versionMax } = world;
  const decision = rules.decide(stores[quorum], request);
  if (decision.tag === "refused" || !decision.changed) {
    return world;
  }
  const { record } = decision;
  if (record.reservedFor !== undefined) {
    const reserved = { ...world, stores: { ...stores, [quorum]: record } };
    return findMisread(reserved, rules) ?? reserved;
  }
  const forcedVersion = request.change.tag === "force" ? record.version : world.forcedVersion;
  const isCurrent = record.version >= forcedVersion;
  const after: DualQuorumWorld = {
    stores: { ...stores, [quorum]: record },
    frozen: record.movedTo === undefined ? frozen : { ...frozen, [quorum]: [...frozen[quorum], record] },
    reference: isMove(request.change) || !isCurrent ? reference : record,
    versionMax: Math.max(versionMax, record.version),
    forcedVersion,
  };
  return (isCurrent ? findViolation(world, after, record) : undefined) ?? findMisread(after, rules) ?? after;
}

const isMove = ({ tag }: QuorumChange): boolean => tag === "moveAway" || tag === "settle";

function findViolation(
  { versionMax, reference }: DualQuorumWorld,
  after: DualQuorumWorld,
  record: QuorumRecord,
): string | undefined {
  const isActive = (held: QuorumRecord | undefined): boolean => isLive(held) && held.version >= after.forcedVersion;
  if (isActive(after.stores.preferred) && isActive(after.stores.alternate)) {
    return "both quorums decide";
  }
  if (record.version <= versionMax) {
    return `version ${record.version} comes after ${versionMax}`;
  }
  const term = reference?.term ?? 0;
  const isForced = record.version === after.forcedVersion;
  if (after.reference?.term !== term && after.reference?.term !== term + 1 && !isForced) {
    return `term ${after.reference?.term ?? 0} comes after ${term}`;
  }
  const isSame = after.reference !== undefined && isSameContent(record, after.reference);
  return isSame ? undefined : "a move changed more than the version";
}

const isSameContent = (one: QuorumRecord, other: QuorumRecord): boolean =>
  [one.owner, one.peer, one.peerState, one.term, one.epoch].join() ===
  [other.owner, other.peer, other.peerState, other.term, other.epoch].join();

/**
 * Checks that a reader of one or both quorums trusts only the current record, and that a reader of both can always proceed.
 */
function findMisread(
  { stores, reference, forcedVersion }: DualQuorumWorld,
  { find, decide }: DualQuorumRules,
): string | undefined {
  const unreachable = { tag: "unreachable" } as const;
  const views: readonly (readonly QuorumName[])[] = [QUORUMS, ["preferred"], ["alternate"]];
  for (const reachable of views) {
    const read = (quorum: QuorumName) =>
      reachable.includes(quorum) ? ({ tag: "read", record: stores[quorum] } as const) : unreachable;
    const found = find({ preferred: read("preferred"), alternate: read("alternate") });
    const hasBoth = reachable.length === 2;
    const trusted = found.tag === "inForce" ? found.record : found.tag === "settle" ? found.frozen : undefined;
    const isMisled = trusted !== undefined && trusted.version < forcedVersion && !hasBoth;
    if (trusted !== undefined && !isMisled && (reference === undefined || !isSameContent(trusted, reference))) {
      return `who reads ${reachable.join(" and ")} believes in ${JSON.stringify(trusted)}`;
    }
    if (found.tag === "none" && reference !== undefined) {
      return `who reads ${reachable.join(" and ")} believes that there is no record`;
    }
    if (found.tag === "unknown" && hasBoth) {
      return "nobody can find out which quorum decides";
    }
    if (found.tag === "settle" && decide(stores[found.quorum], settle(found)).tag === "refused") {
      return `nobody can take up what is frozen: ${JSON.stringify(found.frozen)}`;
    }
  }
  return undefined;
}

const settle = ({ frozen, version }: Extract<ActiveQuorumResult, { readonly tag: "settle" }>): QuorumRequest => ({
  guest: frozen.guest,
  by: frozen.owner,
  requestId: "reader",
  expectedVersion: version,
  change: { tag: "settle", record: frozen },
});
