/**
 * Conflict handling for a replica whose generation is ahead of the quorum's record (generation.ts).
 *
 * The replica treats the quorum as unreachable: a running VM continues, and nothing boots or fails over. The peer may
 * not know that it is stale, and boot its old disks. So a replica without a session listens for the peer, and its
 * refusal pauses that VM.
 *
 * A standby that an override has retired also refuses its primary, but that does not pause the VM.
 */
import {
  advanceAsOwner,
  advanceAsStandby,
  formatGeneration,
  findPeerConflict,
  findRecordConflict,
  type Generation,
  isRetiredBy,
} from "./generation.ts";
import type { Message, RefusalCode } from "./messages.ts";
import type { QuorumRecord } from "./quorum-record.ts";
import type { Side, SideEvent } from "./side-state.ts";
import type { Draft } from "./step.ts";

type Hello = Extract<Message, { readonly tag: "hello" }>;

/** Returns the event as the state machine is to see it: without a record that is behind this replica. */
export function filterOutdatedRecord(draft: Draft, event: SideEvent): SideEvent {
  if (event.tag === "recordRead") {
    return acceptRecord(draft, event.record) ? event : { tag: "recordUnread" };
  }
  // The response to an abandoned request may be older than the generation, although the quorum has lost nothing.
  if (event.tag !== "quorumAnswered" || event.requestId !== draft.side.ask?.request.requestId) {
    return event;
  }
  const { outcome } = event;
  const isRejected = outcome.tag === "refused" && !acceptRecord(draft, outcome.record ?? null);
  return isRejected ? { ...event, outcome: { tag: "unknown" } } : event;
}

function acceptRecord(draft: Draft, record: QuorumRecord | null): boolean {
  const { generation, node, recordConflict: before } = draft.side;
  const recordConflict = findRecordConflict(generation, record, node);
  if (recordConflict !== undefined) {
    listenForStalePeer(draft.set({ recordConflict }), record);
  } else if (before !== undefined) {
    endConflict(draft.set({ recordConflict, isRefusing: undefined }), record);
  }
  return recordConflict === undefined;
}

function listenForStalePeer(draft: Draft, record: QuorumRecord | null): void {
  const { state, peer } = draft.side;
  if (state.tag === "starting" || (state.tag === "alone" && record?.owner === peer)) {
    draft.set({ isRefusing: true }).add({ tag: "openLinks", as: "listen" });
  }
}

function endConflict(draft: Draft, record: QuorumRecord | null): void {
  const { tag } = draft.side.state;
  if (tag === "starting") {
    // Every role begins without links, and this engine has been listening.
    draft.set({ record }).end("restart", "the quorum's record is valid again");
  } else if (tag === "alone" || tag === "syncing") {
    draft.add({ tag: "openLinks", as: "dial" });
  }
}

/** True for a standby that retains its volumes until a person releases them. Only its QEMU shows which volumes it has. */
export const isRetired = ({ state, generation, record, node, shape }: Side): boolean =>
  shape !== null &&
  "role" in state &&
  state.role === "standby" &&
  record?.owner !== node &&
  isRetiredBy(generation, record?.override);

/** A released replica becomes a standby of the current term that was never in sync. */
export function releaseVolumes(draft: Draft): Draft {
  const { record } = draft.side;
  return record !== null && isRetired(draft.side)
    ? draft.set({ generation: advanceAsStandby(undefined, advanceAsOwner(undefined, record), false) })
    : draft;
}

/** True if the primary knows of an override that this replica has yet to read. Only the record shows what that discards. */
export const missesOverride = ({ generation, record }: Side, hello: Hello): boolean =>
  generation !== undefined &&
  (hello.generation?.overrideTerm ?? 0) > Math.max(generation.overrideTerm, record?.override?.term ?? 0);

/** The refusal of a primary that is behind this replica. */
export function decideGenerationRefusal(
  side: Side,
  hello: Hello,
): { readonly code: RefusalCode; readonly message: string } | undefined {
  const { generation: own, node, guest, record } = side;
  const { generation: primary, node: peer } = hello;
  if (own === undefined || guest !== hello.guest) {
    return undefined;
  }
  if (missesOverride(side, hello)) {
    return { code: "NotStandby", message: `${node} has not read the override from the quorum yet: try again` };
  }
  if (isRetired(side)) {
    return { code: "Retired", message: describeRetirement(node, own) };
  }
  if (primary === undefined) {
    return undefined;
  }
  const code = findPeerConflict(own, primary, record?.override);
  const message = `${node} (${formatGeneration(own)}) has data that ${peer} (${formatGeneration(primary)}) may lack`;
  return code && { code, message };
}

export const describeRetirement = (node: string, generation: Generation): string =>
  `the volumes on ${node} (${formatGeneration(generation)}) may have data that an override has discarded`;

/** Responds to the peer's hello on a replica that listens only because of a conflict. */
export function refuseDuringConflict(draft: Draft, link: string, hello: Hello): Draft {
  const { node, generation } = draft.side;
  const { code, message } = decideGenerationRefusal(draft.side, hello) ?? {
    code: "NotStandby",
    message: `${node} is waiting for a valid quorum record: see its status`,
  };
  return draft
    .send(link, { tag: "refuse", code, message, term: generation?.term ?? 0 })
    .add({ tag: "closeLink", link });
}
