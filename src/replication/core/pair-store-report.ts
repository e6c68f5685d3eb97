/** Status of a pair store as one of its two servers sees it. A server returns it with every health check. */
import {
  aBoolean,
  aLenientObject,
  aList,
  aName,
  aNameOf,
  aNumber,
  anEnum,
  optional,
  type ParsedBy,
} from "../../lib/message-parsers.ts";

/** A server refuses more addresses for its peer. */
export const PAIR_LINKS_MAX = 8;

export type WitnessKind = ParsedBy<typeof aWitnessKind>;
const aWitnessKind = anEnum("quorum", "s3", "none");
const aProblem = optional(aNameOf(4096));

export type PairStoreReport = ParsedBy<typeof aPairStoreReport>;
export const aPairStoreReport = aLenientObject({
  /** The reporting server. */
  node: aName,
  /** Absent while only one server is configured. */
  peerNode: optional(aName),
  /** Paired: both servers store every change. Sole: `leader` decides alone. Waiting: this server knows none that decides. */
  standing: anEnum("Paired", "Sole", "Waiting"),
  /** The node that decides. Absent while Waiting. */
  leader: optional(aName),
  view: aNumber,
  isPeerConnected: aBoolean,
  /** While Paired, the nodes that could continue alone if the other failed now. */
  claimants: aList(aName),
  /** One for each of the peer's addresses. */
  links: aList(aLenientObject({ address: aName, isUp: aBoolean })),
  witness: aLenientObject({ kind: aWitnessKind, isReachable: aBoolean, problem: aProblem }),
  /** The reason that this server cannot serve requests, with the fix. */
  problem: aProblem,
});
