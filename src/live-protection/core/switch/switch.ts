/**
 * Shared rules of the switch: the step of a live migration in which the guest moves from the source's QEMU to the target's.
 *
 * No split brain: the source is frozen (SIGSTOP) before the record can change, and is resumed only after a `runAlone`
 * was granted, which invalidates all earlier requests. The target's output is buffered until the record names it.
 *
 * No needless loss: the source is killed only when clients may have seen the target's guest. A target that loses its
 * QEMU before that hands the record back.
 *
 * A state machine has one quorum request in flight at a time, and gets exactly one response. After an inconclusive
 * response it rereads the record, and decides on that alone.
 */
import type {
  QuorumChange,
  QuorumOutcome,
  QuorumRecord,
  QuorumRequest,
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
  | { readonly tag: "answered"; readonly response: QuorumOutcome };

export type QuorumEffect =
  /** Answered by `recordRead` or `recordUnread`. With `isDelayed` the shell waits a moment first. */
  | { readonly tag: "readRecord"; readonly isDelayed: boolean }
  /** Answered by `answered`. */
  | { readonly tag: "ask"; readonly request: QuorumRequest };

export const READ_NOW: QuorumEffect = { tag: "readRecord", isDelayed: false };
export const READ_LATER: QuorumEffect = { tag: "readRecord", isDelayed: true };

const REQUEST_PREFIX = "migration-";

/** A process sends at most one request per change and record version, so these form its ID and retries are idempotent. */
export function requestRecordChange(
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
export const findHandOverChange = ({ peerState }: QuorumRecord): QuorumChange => ({
  tag: peerState === "InSync" ? "handOver" : "declareInSync",
  epoch: 0,
});
