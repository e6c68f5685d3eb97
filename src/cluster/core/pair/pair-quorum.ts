/**
 * Dedicated quorums of a guest, from its SplitSitePair. A guest keeps its initial quorums, because they hold its
 * record. The operator only selects the desired active quorum; agents that reach both move the record
 * (replication/core/active-quorum.ts).
 */
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { SplitSitePair } from "../../../api/split-site-pair.ts";
import { parseHostPort } from "../../../lib/host-port.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { chooseActiveQuorum, type QuorumReachability } from "../../../replication/core/active-quorum.ts";
import type { QuorumName } from "../../../replication/core/quorum-record.ts";
import type { PairReport } from "../objects/cluster-objects.ts";
import type { PairView } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

type PairQuorum = NonNullable<GuestPair["spec"]["quorum"]>;
type Address = PairQuorum["preferred"][number];

export type QuorumPlan = {
  readonly quorum: PairQuorum | undefined;
  /** Time of the last request to change the quorum. */
  readonly quorumAt: string | undefined;
};

export function planNewQuorum(splitSitePair: SplitSitePair | undefined): PairQuorum | undefined {
  const configured = splitSitePair?.spec.quorum;
  return configured === undefined
    ? undefined
    : {
        preferred: listAddresses(configured.preferred),
        ...encodeAlternate(configured.alternate),
        inForce: "preferred",
      };
}

/** True if new guests would use this quorum. */
export function isNamedQuorum(splitSitePair: SplitSitePair | undefined, replicas: PairQuorum["preferred"]): boolean {
  const { preferred, alternate } = planNewQuorum(splitSitePair) ?? {};
  return [preferred, alternate].some((each) => isSameJson(each, replicas));
}

/**
 * Lists the quorums that may hold the record of a guest whose pair is gone. They are read from the status, because the
 * SplitSitePair may have changed.
 */
export function listOwnQuorums({ previous }: Observed<"previous">): readonly PairQuorum["preferred"][] {
  return listQuorumsOf(previous?.quorum);
}

/** Lists the replicas of each dedicated quorum. Empty for a guest that uses the installation's quorum. */
export function listQuorumsOf(own: PairQuorum | undefined): readonly PairQuorum["preferred"][] {
  return own === undefined ? [] : [own.preferred, ...(own.alternate === undefined ? [] : [own.alternate])];
}

export function planQuorum({ splitSitePair, nowMs }: Observed, { pair, sides, notes }: PairView): QuorumPlan {
  const known = pair.spec.quorum;
  if (known === undefined) {
    return { quorum: undefined, quorumAt: undefined };
  }
  const current = { ...known, ...findAlternate(known, planNewQuorum(splitSitePair)) };
  const reachability = sides.flatMap(({ report, isUnresponsive }) =>
    report === undefined || isUnresponsive ? [] : [readReachability(report)],
  );
  const settledForMs = notes.quorumAt === undefined ? Infinity : elapsedSince(Date.parse(notes.quorumAt), nowMs);
  const inForce = chooseActiveQuorum(current.inForce, reachability, settledForMs);
  return inForce === current.inForce
    ? { quorum: current, quorumAt: notes.quorumAt }
    : { quorum: { ...current, inForce }, quorumAt: new Date(nowMs).toISOString() };
}

/** An alternate quorum may be added later; any other change applies only to new guests. */
function findAlternate(known: PairQuorum, configured: PairQuorum | undefined): Pick<PairQuorum, "alternate"> {
  const isSame = JSON.stringify(configured?.preferred) === JSON.stringify(known.preferred);
  return known.alternate === undefined && isSame ? encodeAlternate(configured?.alternate) : {};
}

function readReachability({ quorums = [] }: PairReport): QuorumReachability {
  const find = (role: QuorumName): boolean | undefined => quorums.find((each) => each.seat === role)?.reachable;
  return { preferred: find("preferred"), alternate: find("alternate") };
}

const encodeAlternate = (configured: readonly (string | Address)[] | undefined): Pick<PairQuorum, "alternate"> =>
  configured === undefined ? {} : { alternate: listAddresses(configured) };

const listAddresses = (configured: readonly (string | Address)[]): Address[] =>
  configured.flatMap((each) => (typeof each === "string" ? (parseHostPort(each) ?? []) : [each]));
