/**
 * State machine of one side of a pair (one engine, one guest). Pure: `step` maps a side and an event to the next side and
 * the effects for the shell to run.
 *
 *   starting --record: owner is me--> primary (primary.ts) --term is old--> ended(fenced)
 *      |    \--record: peer is me---> standby (standby.ts) --activated----> primary
 *      |     \-no record: the first primary creates it, the other waits
 *      +--neither--> ended(failed)
 *
 * `ended` is final for the process: its agent starts a new engine, which takes its role from the record.
 *
 * Invariants, checked by test/sim and test/model:
 * - Output passes freely only in `alone` and in `syncing` that is not held: the record is Stale and names us, so no other side
 *   may take over, and only we can change that.
 * - Otherwise output leaves only up to an epoch that the standby acknowledged in this session.
 * - A standby requests a takeover only with a complete state, and drops that claim before its first byte is overwritten.
 *   After a clean stop, and after a blackout with durable commits, its disks are that state (cold-start.ts).
 * - A FaultTolerant standby is declared in sync only after its load check, and gets a hand-over only after it has loaded the state.
 * - Volumes that are Empty or Inconsistent (replica-record.ts) are never booted, and so never copied to the peer.
 * - Terms and epochs never decrease.
 * - A replica whose generation is ahead of the record or of the primary is not overwritten without an override (generation.ts).
 *
 * A HighAvailability session replicates disks but not memory. Its epochs are batches of guest writes, and what waits for an
 * acknowledgement is the completion of a write or, with durable commits, the output that follows it. Its invariants:
 * - A write completes only when the standby has it, or while later output is buffered (so no client can observe it), or when
 *   the record is Stale and names us. So a standby that boots has every externally visible write.
 * - Output passes under a lease that expires before the standby's timeout (timing.ts), even if the engine dies; on a loss it
 *   is buffered and the guest paused before the quorum request. This is the only rule that assumes equal clock rates, and
 *   only for responses served from memory: leased output never reveals a write that the standby does not have.
 * - A standby with only the disks may take over like any other, and boots the guest instead of resuming it.
 */
import { unreachable } from "../../lib/assert.ts";
import { refuseDuringConflict, filterOutdatedRecord } from "./generation-conflict.ts";
import { advanceAsOwner, advanceToTerm, type Generation } from "./generation.ts";
import type { QuorumRecord } from "./quorum-record.ts";
import { enterOwner, stepPrimary } from "./primary.ts";
import { enterStandby, stepStandby } from "./standby.ts";
import type { PrimarySide, Side, SideEvent, StandbySide, Step } from "./side-state.ts";
import { Draft } from "./step.ts";

export type SideIdentity = Pick<Side, "guest" | "node" | "peer" | "createsRecord" | "mode" | "nonce">;

/** Returns the initial state of a side, before its first event. */
export function startSide(identity: SideIdentity): Side {
  return {
    ...identity,
    record: null,
    ask: null,
    links: [],
    timers: [],
    shape: null,
    epoch: 0,
    sessionCount: 0,
    isImpaired: false,
    state: { tag: "starting", found: "none" },
  };
}

/** Applies one event, and returns the next state and its effects. */
export function step(side: Side, event: SideEvent): Step {
  if (side.state.tag === "ended") {
    return { side, effects: [] };
  }
  const draft = new Draft(side);
  const filtered = filterOutdatedRecord(draft, event);
  const stepped = stepRole(draft.side, filtered);
  const generation = advanceGeneration(stepped.side);
  return {
    side: generation === stepped.side.generation ? stepped.side : { ...stepped.side, generation },
    effects: draft.add(...stepped.effects).finish().effects,
  };
}

/** The first generation begins when the VM runs, because the operator may discard the record of a VM that has never run. */
function advanceGeneration({ generation, record, node, state }: Side): Generation | undefined {
  if (record?.owner === node && (generation !== undefined || state.tag === "alone" || state.tag === "arbitrating")) {
    return advanceAsOwner(generation, record);
  }
  return state.tag === "activating" && generation !== undefined ? advanceToTerm(generation, state.term) : generation;
}

function stepRole(side: Side, event: SideEvent): Step {
  if (side.state.tag === "ended") {
    return { side, effects: [] };
  }
  const updated = recordEvent(side, event);
  if (!("role" in updated.state)) {
    return whileStarting(new Draft(updated), event).finish();
  }
  return isPrimary(updated)
    ? stepPrimary(updated, event).finish()
    : stepStandby(updated as StandbySide, event).finish();
}

export function isPrimary(side: Side): side is PrimarySide {
  return "role" in side.state && side.state.role === "primary";
}

/** Bookkeeping common to all states: links, fired timers, the latest record and the pending request. */
function recordEvent(side: Side, event: SideEvent): Side {
  switch (event.tag) {
    case "linkUp":
      return { ...side, links: [...side.links.filter((link) => link !== event.link), event.link] };
    case "linkDown":
      return { ...side, links: side.links.filter((link) => link !== event.link) };
    case "timerFired":
      return { ...side, timers: side.timers.filter((timer) => timer !== event.timer) };
    case "guestReady":
      return { ...side, shape: event.shape };
    case "layoutChanged":
      return { ...side, shape: side.shape && event.shape };
    case "started":
      return { ...side, shape: event.shape, generation: event.generation };
    case "recordRead":
      return { ...side, record: newerRecord(side.record, event.record) };
    case "quorumAnswered":
      return recordResponse(side, event);
    case "healthChanged":
      return { ...side, isImpaired: event.isImpaired };
    case "coldStartAsked":
      return { ...side, coldStart: event.request };
    case "modeAsked":
      return { ...side, mode: event.mode };
    default:
      return side;
  }
}

function recordResponse(side: Side, event: Extract<SideEvent, { tag: "quorumAnswered" }>): Side {
  const { outcome } = event;
  const record = "record" in outcome ? newerRecord(side.record, outcome.record ?? null) : side.record;
  if (side.ask?.request.requestId !== event.requestId) {
    return { ...side, record };
  }
  const mayBeDelivered = side.ask.mayBeDelivered || outcome.tag === "unknown";
  return { ...side, record, ask: { ...side.ask, inFlight: false, mayBeDelivered } };
}

function newerRecord(known: QuorumRecord | null, read: QuorumRecord | null): QuorumRecord | null {
  return read === null || (known !== null && known.version >= read.version) ? known : read;
}

function whileStarting(draft: Draft, event: SideEvent): Draft {
  const { state } = draft.side;
  switch (event.tag) {
    case "started":
      return draft.become({ tag: "starting", found: event.found }).add({ tag: "readRecord" });
    case "recordUnread":
      return draft.arm("retry");
    case "timerFired":
      return draft.add({ tag: "readRecord" });
    case "recordRead":
      return event.record === null ? onRecordMissing(draft) : enterRole(draft, event.record);
    case "quorumAnswered":
      return onCreateResponse(draft, event);
    case "received":
      return event.message.tag === "hello" ? refuseDuringConflict(draft, event.link, event.message) : draft;
    case "guestDied":
      return state.tag === "starting" ? draft.become({ tag: "starting", found: "none" }) : draft;
    case "stopAsked":
      return draft.end("stopped", "stop requested");
    default:
      return draft;
  }
}

function onRecordMissing(draft: Draft): Draft {
  return draft.side.createsRecord ? draft.requestChange({ tag: "create", peer: draft.side.peer }) : draft.arm("look");
}

function onCreateResponse(draft: Draft, event: Extract<SideEvent, { tag: "quorumAnswered" }>): Draft {
  draft.set({ ask: null });
  const { outcome } = event;
  switch (outcome.tag) {
    case "granted":
      return enterRole(draft, outcome.record);
    case "refused":
      return outcome.record === undefined ? draft.arm("retry") : enterRole(draft, outcome.record);
    case "unreachable":
    case "unknown":
      return draft.arm("retry");
    default:
      return unreachable(outcome);
  }
}

function enterRole(draft: Draft, record: QuorumRecord): Draft {
  const { node, state } = draft.side;
  const found = state.tag === "starting" ? state.found : "none";
  draft.disarm("retry", "look");
  if (record.owner === node) {
    return enterOwner(draft, found);
  }
  if (record.peer === node) {
    return enterStandby(draft);
  }
  const pair = `${record.owner} and ${record.peer}`;
  return draft.end("failed", `the quorum record places this VM on ${pair}, not on ${node}: correct the assignment`);
}
