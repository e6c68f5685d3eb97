/**
 * What both sides of a live migration share of its switch: the moment in which the guest goes from the source's QEMU to the target's.
 *
 * Never two guests: the source is frozen (SIGSTOP) before the record can change, and is let go again only after a `runAlone` was
 * granted, which makes every earlier request void. The target's output is held until the record names it.
 *
 * Never none without need: the source is killed only when the target's guest may have been seen. A target that loses its QEMU before
 * that hands the record back.
 *
 * A machine has one question to the quorum under way at a time, and gets exactly one answer to it. After an answer that does not
 * settle the matter it reads the record again, and decides on that alone.
 */
import {
  type QuorumChange,
  type QuorumOutcome,
  type QuorumRecord,
  type QuorumRequest,
} from "../../../replication/core/quorum-record.ts";

export type SwitchIdentity = {
  readonly guest: string;
  readonly node: string;
  readonly peer: string;
  /** Different for every process. */
  readonly nonce: string;
};

export type QuorumEvent =
  | { readonly tag: "recordRead"; readonly record: QuorumRecord | undefined }
  | { readonly tag: "recordUnread" }
  | { readonly tag: "answered"; readonly answer: QuorumOutcome };

export type QuorumEffect =
  /** Answered by `recordRead` or `recordUnread`. With `isLater` the shell waits a moment first. */
  | { readonly tag: "readRecord"; readonly isLater: boolean }
  /** Answered by `answered`. */
  | { readonly tag: "ask"; readonly request: QuorumRequest };

export const READ_NOW: QuorumEffect = { tag: "readRecord", isLater: false };
export const READ_LATER: QuorumEffect = { tag: "readRecord", isLater: true };

const REQUEST_PREFIX = "migration-";

/** A process makes at most one request of a kind on a version, so these name it. A repetition is the same request. */
export function askOn(
  { guest, node, nonce }: SwitchIdentity,
  record: QuorumRecord | undefined,
  change: QuorumChange,
): QuorumEffect {
  const expectedVersion = record?.version ?? 0;
  const requestId = `${REQUEST_PREFIX}${nonce}-${expectedVersion}-${change.tag}`;
  return { tag: "ask", request: { guest, by: node, requestId, expectedVersion, change } };
}

/** Whether an engine or a person has changed the record last. An engine starts only on a side that keeps the guest. */
export const isPastMigration = ({ lastRequestId }: QuorumRecord): boolean => !lastRequestId.startsWith(REQUEST_PREFIX);

/** The next step by which an owner gives the guest to its peer. */
export const findGivingChange = ({ peerState }: QuorumRecord): QuorumChange => ({
  tag: peerState === "InSync" ? "handOver" : "declareInSync",
  epoch: 0,
});
