/**
 * The quorums of a guest's own, which its SplitSitePair names: those it began with, for its record is there, and which of them is
 * to be in force. The operator only wishes for one; agents that reach both move the record (replication/core/quorum-seat.ts).
 */
import { type GuestPair } from "../../../api/guest-pair.ts";
import { type SplitSitePair } from "../../../api/split-site-pair.ts";
import { parseHostPort } from "../../../lib/host-port.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { chooseSeat, type SeatSight } from "../../../replication/core/quorum-seat.ts";
import { type QuorumSeat } from "../../../replication/core/quorum-record.ts";
import { type PairReport } from "../objects/cluster-objects.ts";
import { type PairView } from "../guest/pair-view.ts";
import { type Observed } from "../guest/plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

type PairQuorum = NonNullable<GuestPair["spec"]["quorum"]>;
type Address = PairQuorum["preferred"][number];

export type QuorumPlan = {
  readonly quorum: PairQuorum | undefined;
  /** When a change of the quorum was last asked for. */
  readonly quorumAt: string | undefined;
};

export function planNewQuorum(splitSitePair: SplitSitePair | undefined): PairQuorum | undefined {
  const given = splitSitePair?.spec.quorum;
  return given === undefined
    ? undefined
    : { preferred: listAddresses(given.preferred), ...encodeAlternate(given.alternate), inForce: "preferred" };
}

/** Whether guests that are made now would ask it. */
export function isNamedQuorum(splitSitePair: SplitSitePair | undefined, replicas: PairQuorum["preferred"]): boolean {
  const { preferred, alternate } = planNewQuorum(splitSitePair) ?? {};
  return [preferred, alternate].some((each) => isSameJson(each, replicas));
}

/**
 * Where the record of a guest may be whose pair is gone: where it began, and where it may have been moved to. The status tells, for
 * the SplitSitePair may name others by now.
 */
export function listOwnQuorums({ previous }: Observed): readonly PairQuorum["preferred"][] {
  return listQuorumsOf(previous?.quorum);
}

/** The replicas of each of a guest's own quorums; none where it has the installation's. */
export function listQuorumsOf(own: PairQuorum | undefined): readonly PairQuorum["preferred"][] {
  return own === undefined ? [] : [own.preferred, ...(own.alternate === undefined ? [] : [own.alternate])];
}

export function planQuorum({ splitSitePair, nowMs }: Observed, { pair, sides, notes }: PairView): QuorumPlan {
  const known = pair.spec.quorum;
  if (known === undefined) {
    return { quorum: undefined, quorumAt: undefined };
  }
  const present = { ...known, ...findAlternate(known, planNewQuorum(splitSitePair)) };
  const sights = sides.flatMap(({ report, isSilent }) => (report === undefined || isSilent ? [] : [readSight(report)]));
  const settledForMs = notes.quorumAt === undefined ? Infinity : elapsedSince(Date.parse(notes.quorumAt), nowMs);
  const inForce = chooseSeat(present.inForce, sights, settledForMs);
  return inForce === present.inForce
    ? { quorum: present, quorumAt: notes.quorumAt }
    : { quorum: { ...present, inForce }, quorumAt: new Date(nowMs).toISOString() };
}

/** An alternate quorum may be added later; any other change applies only to new guests. */
function findAlternate(known: PairQuorum, given: PairQuorum | undefined): Pick<PairQuorum, "alternate"> {
  const isSame = JSON.stringify(given?.preferred) === JSON.stringify(known.preferred);
  return known.alternate === undefined && isSame ? encodeAlternate(given?.alternate) : {};
}

function readSight({ quorums = [] }: PairReport): SeatSight {
  const find = (seat: QuorumSeat): boolean | undefined => quorums.find((each) => each.seat === seat)?.reachable;
  return { preferred: find("preferred"), alternate: find("alternate") };
}

const encodeAlternate = (given: readonly (string | Address)[] | undefined): Pick<PairQuorum, "alternate"> =>
  given === undefined ? {} : { alternate: listAddresses(given) };

const listAddresses = (given: readonly (string | Address)[]): Address[] =>
  given.flatMap((each) => (typeof each === "string" ? (parseHostPort(each) ?? []) : [each]));
