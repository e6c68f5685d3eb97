/**
 * The standby's state machine.
 *
 *   waiting --syncBegin--> receiving --first full epoch---> holding --all links gone, grace over--> asking --granted--> activating
 *      ^  ^                    |                             |  ^  \--guestDied--------------------^  |                    |
 *      |  +------ lost --------+          next syncBegin <---+  |                                     |                activated
 *      |                                                        +---- never delivered, link is back --+                    v
 *                                                        holding <--- refused: the primary went alone +               primary: alone
 *
 * A standby without a primary polls the record, because it may have become the owner through the completion of a
 * hand-over that it missed.
 *
 * A standby that was refused keeps its state, for a delta and because the refusal may be superseded: as long as it is complete,
 * an InSync record can only refer to this state, so it keeps polling while no link is up.
 *
 * A stopping engine leaves its QEMU waiting, and saves the epoch of QEMU and disks. The next engine uses that
 * as the basis of a delta but not for a takeover: the quorum may have let the primary run alone meanwhile.
 *
 * A standby that fails the load check returns to `waiting`, and refuses the primary until the check may be repeated. One that has
 * loaded the final state of a switchover still takes over like any other. If the guest stays on the primary instead, it needs a new
 * QEMU, which it gets only when the next session begins: until then a hand-over may have been granted.
 *
 * Except in a cold start (cold-start.ts), only `holding` allows a takeover. The first frame of a new session ends it, before
 * a byte of the state is overwritten. While a quorum request may be in flight, no session is accepted: a late grant would make us
 * owner of a partial copy.
 */
import { unreachable } from "../../lib/assert.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import { claimAfterBlackout, claimColdStart } from "./cold-start.ts";
import { missesOverride, releaseVolumes } from "./generation-conflict.ts";
import { advanceAsStandby } from "./generation.ts";
import { type StandbyPosition, type Message, PROTOCOL_VERSION } from "./messages.ts";
import { enterAlone, pollOwnRecord } from "./primary.ts";
import type { SideEvent, StandbySide, StandbyState } from "./side-state.ts";
import { countOf, decideHelloRefusal, engineOf } from "./standby-refusal.ts";
import { Draft } from "./step.ts";

type StateOf<Tag extends StandbyState["tag"]> = Extract<StandbyState, { readonly tag: Tag }>;
type QuorumResponseEvent = Extract<SideEvent, { readonly tag: "quorumAnswered" }>;
type Hello = Extract<Message, { readonly tag: "hello" }>;

/** Enters the standby role. Any guest running here is from an old term, so a QEMU that waits for state replaces it. */
export function enterStandby(draft: Draft): Draft {
  return draft
    .set({ shape: null })
    .becomeStandby({ tag: "waiting", ready: false, holds: null })
    .add({ tag: "discardOutput" }, { tag: "startGuest", as: "standby" });
}

/** A standby in such a state must not echo heartbeats: on a link that has just returned, that would renew the primary's lease. */
export const isTakeoverState = (state: string): boolean => state === "asking" || state === "activating";

export function stepStandby(side: StandbySide, event: SideEvent): Draft {
  const draft = new Draft(side);
  const common = inAnyState(draft, event, side.state);
  if (common !== undefined) {
    return common;
  }
  const { state } = side;
  switch (state.tag) {
    case "waiting":
      return whileWaiting(draft, event, state);
    case "receiving":
      return whileReceiving(draft, event, state);
    case "holding":
      return whileHolding(draft, event, state);
    case "asking":
      return whileRequestingTakeover(draft, event, state);
    case "activating":
      return whileActivating(draft, event);
    case "leaving":
      return event.tag === "holdingKept" ? draft.end("stopped", "stop requested") : draft;
    default:
      return unreachable(state);
  }
}

function inAnyState(draft: Draft, event: SideEvent, state: StandbyState): Draft | undefined {
  switch (event.tag) {
    case "guestDied":
      return reportFailedLoad(draft, state).end("restart", "the standby's QEMU died");
    case "timerFired":
      return event.timer === "recheck" ? draft.set({ loadProblem: undefined }) : undefined;
    case "stopAsked":
      return mayStop(state) ? stop(draft, state) : undefined;
    case "volumesReleased":
      return releaseVolumes(draft);
    case "received":
      if (event.message.tag === "hello") {
        return onHello(draft, event.link, event.message, state);
      }
      if (event.message.tag === "resume") {
        return onResume(draft, event.link, event.message.session, state);
      }
      if (event.message.tag === "guestShutDown" && state.tag !== "activating") {
        return draft.add({ tag: "killGuest" }).end("ended", "the VM was shut down from inside");
      }
      return undefined;
    default:
      return undefined;
  }
}

/** QEMU exits when it cannot load a state, and only the primary's status tells users why their switchover failed. */
function reportFailedLoad(draft: Draft, state: StandbyState): Draft {
  const reason = "its QEMU exited when it was given the VM's device state; see its log";
  return draft.side.hasLoaded === true && state.tag === "holding" && state.link !== null
    ? draft.send(state.link, { tag: "stale", session: state.session, reason })
    : draft;
}

/**
 * False while this side may become the owner: the primary would kill its QEMU, and the next engine here could only boot.
 */
function mayStop(state: StandbyState): boolean {
  return state.tag === "holding" ? !state.expectsGuest : state.tag === "waiting" || state.tag === "receiving";
}

/** Disconnects first, so that the primary does not wait while the disks are flushed. */
function stop(draft: Draft, state: StandbyState): Draft {
  const holds = positionOf(draft.side, state);
  if (holds === null) {
    return draft.end("stopped", "stop requested");
  }
  return draft
    .disarm(...draft.side.timers)
    .set({ shape: null })
    .becomeStandby({ tag: "leaving" })
    .add(...draft.side.links.map((link) => ({ tag: "closeLink", link }) as const), { tag: "keepHolding", ...holds });
}

function onHello(draft: Draft, link: string, hello: Hello, state: StandbyState): Draft {
  const refusal = decideHelloRefusal(draft, hello, state);
  const term = draft.side.record?.term ?? 0;
  if (refusal !== undefined) {
    draft.send(link, { tag: "refuse", code: refusal.code, message: refusal.message, term });
    draft.add({ tag: "closeLink", link });
    return missesOverride(draft.side, hello) ? draft.add({ tag: "readRecord" }) : draft;
  }
  const holds = positionOf(draft.side, state);
  draft.abandonRequest();
  if (state.tag === "asking") {
    becomeHolding(draft, state);
  }
  draft.disarm("grace", "retry", "look");
  const { node, generation } = draft.side;
  if (hello.generation !== undefined) {
    draft.set({ generation: advanceAsStandby(generation, hello.generation, false) });
  }
  const disksKnown = holds !== null;
  return draft.send(link, { tag: "welcome", version: PROTOCOL_VERSION, node, term, holds, disksKnown });
}

/** The primary buffers its output until it has a response, so a standby without the session reports that immediately. */
function onResume(draft: Draft, link: string, session: string, state: StandbyState): Draft {
  if (state.tag !== "holding" || state.session !== session) {
    return draft.send(link, { tag: "stale", session, reason: "the standby does not have this session" });
  }
  // A link that was cut may deliver an old request. The primary then sends on the link that is left here, and has to notice.
  if (state.link !== null && state.link !== link) {
    draft.add({ tag: "closeLink", link: state.link });
  }
  return draft
    .becomeStandby({ ...state, link })
    .add({ tag: "discardStaged" })
    .send(link, { tag: "resumed", session, epoch: state.epoch });
}

function positionOf({ hasLoaded }: Draft["side"], state: StandbyState): StandbyPosition | null {
  if (hasLoaded === true) {
    return null;
  }
  switch (state.tag) {
    case "holding":
    case "asking":
      return { session: state.session, epoch: state.epoch };
    case "waiting":
      return state.holds;
    default:
      return null;
  }
}

function becomeHolding(draft: Draft, state: StateOf<"asking">): Draft {
  const { session, term, epoch } = state;
  return draft.becomeStandby({ tag: "holding", session, term, epoch, link: null, expectsGuest: false });
}

function whileWaiting(draft: Draft, event: SideEvent, state: StateOf<"waiting">): Draft {
  switch (event.tag) {
    case "guestReady":
      return draft
        .becomeStandby({
          ...state,
          ready: true,
          holds: event.holds,
          ...omitUndefined({ stoppedTerm: event.stoppedTerm, durableSince: event.durableSince }),
        })
        .add({ tag: "openLinks", as: "listen" })
        .arm("look");
    case "volumesChecked":
      // The generation described data that is gone, and would keep any primary from replacing it.
      return event.isLost ? draft.set({ generation: undefined }) : draft;
    case "guestFailed":
      return draft.end("failed", "the standby's QEMU could not be started");
    case "received":
      return onSyncBegin(draft, event.link, event.message);
    case "linkUp":
      return draft.disarm("bootGrace");
    case "timerFired":
      return event.timer === "bootGrace" ? claimAfterBlackout(draft, state) : poll(draft);
    case "recordRead":
    case "quorumAnswered":
      if (draft.side.record?.owner === draft.side.node) {
        return draft.end("restart", "this replica owns the VM but has only its disks");
      }
      return schedulePoll(event.tag === "recordRead" ? claimColdStart(draft, state) : draft);
    case "recordUnread":
    case "linkDown":
      // A live owner cannot ask first while the quorum is down.
      return schedulePoll(draft.disarm("bootGrace"));
    default:
      return draft;
  }
}

const poll = (draft: Draft): Draft => (draft.side.links.length === 0 ? draft.add({ tag: "readRecord" }) : draft);

function schedulePoll(draft: Draft): Draft {
  return draft.side.links.length === 0 ? draft.arm("look") : draft;
}

function onSyncBegin(draft: Draft, link: string, message: Message): Draft {
  if (message.tag !== "syncBegin") {
    return draft;
  }
  const { session, ram, disks } = message;
  if (isFromPreviousEngine(draft.side, link, session) || isSuperseded(draft.side, session)) {
    return draft;
  }
  if (draft.side.hasLoaded === true) {
    return draft
      .add({ tag: "killGuest" })
      .end("restart", "the switchover was cancelled, and this QEMU cannot load again");
  }
  if (draft.side.coldStart === "Claim") {
    draft.set({ coldStart: undefined }); // The VM runs. A hello does not show that, because an owner sends one before it boots.
  }
  const term = Number.parseInt(session, 10);
  return draft
    .disarm("grace", "retry", "look")
    .becomeStandby({ tag: "receiving", session, link, term })
    .add({ tag: "discardStaged" }, { tag: "beginReceiving", session, ram, disks });
}

/**
 * After a partition, a link may deliver syncBegin from an engine that has since died, which must not end the current
 * session. An engine's links come up after those of its predecessor.
 */
function isFromPreviousEngine({ state, links }: Draft["side"], link: string, session: string): boolean {
  return (
    "session" in state &&
    "link" in state &&
    state.link !== null &&
    engineOf(session) !== engineOf(state.session) &&
    links.indexOf(link) < links.indexOf(state.link)
  );
}

/** A link that was cut may also deliver the beginning of a session that the same engine has given up for a later one. */
function isSuperseded({ state }: Draft["side"], session: string): boolean {
  const earlier = state.tag === "waiting" ? (state.interrupted ?? state.holds) : undefined;
  const latest = "session" in state ? state.session : earlier?.session;
  return latest !== undefined && engineOf(session) === engineOf(latest) && countOf(session) < countOf(latest);
}

function whileReceiving(draft: Draft, event: SideEvent, state: StateOf<"receiving">): Draft {
  switch (event.tag) {
    case "epochHeld":
      return event.session === state.session ? acceptEpoch(draft, event.epoch, state) : draft;
    case "linkDown":
      return event.link === state.link ? discardSession(draft, state) : draft;
    case "applyFailed":
      return event.session === state.session ? declareStale(draft, state.link, event) : draft;
    case "received":
      return onSyncBegin(draft, event.link, event.message);
    default:
      return draft;
  }
}

function acceptEpoch(
  draft: Draft,
  epoch: number,
  from: StateOf<"receiving"> | (StateOf<"holding"> & { readonly link: string }),
): Draft {
  const { session, link, term } = from;
  const expectsGuest = from.tag === "holding" && from.expectsGuest;
  return draft
    .set({ epoch: Math.max(epoch, draft.side.epoch) })
    .becomeStandby({ tag: "holding", session, link, term, epoch, expectsGuest })
    .send(link, { tag: "ack", session, epoch })
    .add({ tag: "commitEpoch", epoch });
}

function discardSession(draft: Draft, { session }: StateOf<"receiving">): Draft {
  return schedulePoll(
    draft
      .becomeStandby({ tag: "waiting", ready: true, holds: null, interrupted: { session } })
      .add({ tag: "discardStaged" }),
  );
}

/** A partly applied epoch is unusable: notify the primary and restart, without requesting a takeover. */
function declareStale(
  draft: Draft,
  link: string | null,
  event: { readonly session: string; readonly reason: string },
): Draft {
  if (link !== null) {
    draft.send(link, { tag: "stale", session: event.session, reason: event.reason });
  }
  if (draft.side.hasLoaded === true) {
    draft.add({ tag: "killGuest" }); // It may hold a part of a state.
  }
  return draft.end("failed", `the standby cannot replicate: ${event.reason}`);
}

function whileHolding(draft: Draft, event: SideEvent, state: StateOf<"holding">): Draft {
  switch (event.tag) {
    case "epochHeld":
      return event.session === state.session && state.link !== null
        ? acceptEpoch(draft, event.epoch, { ...state, link: state.link })
        : draft;
    case "linkDown":
      return onLinkLost(draft, event, state);
    case "timerFired":
      return draft.side.links.length === 0 ? startTakeover(draft, state) : draft;
    case "applyFailed":
      return event.session === state.session ? declareStale(draft, state.link, event) : draft;
    case "received":
      return onMessageWhileHolding(draft, event.link, event.message, state);
    case "loadChecked":
    case "stateLoaded":
      return event.session === state.session && state.link !== null
        ? reportLoad(draft, event, { ...state, link: state.link })
        : draft;
    default:
      return draft;
  }
}

/** A standby that fails the check gives up its claim, or it would attract the guest's traffic whenever it is refused. */
function reportLoad(
  draft: Draft,
  event: Extract<SideEvent, { tag: "loadChecked" | "stateLoaded" }>,
  { link, session, epoch, expectsGuest }: StateOf<"holding"> & { readonly link: string },
): Draft {
  if (event.tag === "stateLoaded" || event.problem === null) {
    return draft.send(link, { tag: event.tag, session });
  }
  if (expectsGuest) {
    return draft; // The switchover's own load decides, and may have succeeded.
  }
  return draft
    .set({ loadProblem: event.problem })
    .becomeStandby({ tag: "waiting", ready: true, holds: { session, epoch } })
    .add({ tag: "discardStaged" })
    .send(link, { tag: "stale", session, reason: event.problem })
    .arm("recheck");
}

function onLinkLost(draft: Draft, event: Extract<SideEvent, { tag: "linkDown" }>, state: StateOf<"holding">): Draft {
  if (event.link === state.link) {
    draft.becomeStandby({ ...state, link: null }).add({ tag: "discardStaged" });
  }
  return draft.side.links.length === 0 ? draft.arm("grace").add({ tag: "announceGuest" }) : draft;
}

function onMessageWhileHolding(draft: Draft, link: string, message: Message, state: StateOf<"holding">): Draft {
  switch (message.tag) {
    case "syncBegin":
      return onSyncBegin(draft, link, message);
    case "inSync":
      return message.session === state.session && message.generation !== undefined
        ? draft.set({ generation: advanceAsStandby(draft.side.generation, message.generation, true) })
        : draft;
    case "expectGuest":
      return message.session === state.session
        ? draft.becomeStandby({ ...state, expectsGuest: true }).add({ tag: "announceGuest" })
        : draft;
    case "checkLoad":
      return message.session === state.session ? draft.add({ tag: "checkLoad", session: state.session }) : draft;
    case "loadState":
      return message.session === state.session && message.epoch === state.epoch
        ? draft.set({ hasLoaded: true }).add({ tag: "discardStaged" }, { tag: "loadState", session: state.session })
        : draft;
    case "guestDied":
      return message.session === state.session ? startTakeover(draft.add({ tag: "announceGuest" }), state) : draft;
    case "handOver": {
      if (message.session !== state.session || message.epoch !== state.epoch) {
        return draft;
      }
      // The grant is certain. The record is read for its version, on which the next requests are made.
      return activate(draft.add({ tag: "announceGuest" }), message.term, state).add({ tag: "readRecord" });
    }
    default:
      return draft;
  }
}

/** The record is read first: it may have changed since the primary's last message, and only its newest version can be granted. */
function startTakeover(draft: Draft, state: StateOf<"holding">): Draft {
  const { session, term, epoch } = state;
  draft.disarm("grace", "retry", "look").becomeStandby({ tag: "asking", session, term, epoch });
  return draft.add({ tag: "discardStaged" }, { tag: "readRecord" });
}

function whileRequestingTakeover(draft: Draft, event: SideEvent, state: StateOf<"asking">): Draft {
  switch (event.tag) {
    case "recordRead":
      return draft.side.ask === null ? decideByRecord(draft, state) : draft;
    case "recordUnread":
      return draft.side.ask === null ? abortOrRetry(draft, state) : draft;
    case "quorumAnswered":
      return draft.side.ask?.request.requestId === event.requestId ? onQuorumResponse(draft, event, state) : draft;
    case "timerFired":
      return event.timer === "retry" ? retryRequest(draft) : draft;
    default:
      return draft;
  }
}

function decideByRecord(draft: Draft, state: StateOf<"asking">): Draft {
  const { record, node } = draft.side;
  if (record?.owner === node) {
    return activate(draft, record.term, state); // Handed over, or granted but the response was lost.
  }
  if (record?.peer === node && record.peerState === "InSync") {
    return draft.requestChange({ tag: "takeOver" });
  }
  return becomeHolding(draft.abandonRequest(), state).arm("look");
}

function onQuorumResponse(draft: Draft, event: QuorumResponseEvent, state: StateOf<"asking">): Draft {
  switch (event.outcome.tag) {
    case "granted":
    case "refused":
      return decideByRecord(draft.set({ ask: null }), state);
    default:
      return abortOrRetry(draft, state);
  }
}

/** If a link is back and no request can be in flight, the primary may be accepted again. */
function abortOrRetry(draft: Draft, state: StateOf<"asking">): Draft {
  const mayBeDelivered = draft.side.ask?.mayBeDelivered ?? false;
  if (!mayBeDelivered && draft.side.links.length > 0) {
    return becomeHolding(draft.abandonRequest(), state);
  }
  return draft.arm("retry");
}

function retryRequest(draft: Draft): Draft {
  const { ask } = draft.side;
  if (ask === null) {
    return draft.add({ tag: "readRecord" });
  }
  return draft.set({ ask: { ...ask, inFlight: true } }).add({ tag: "askQuorum", request: ask.request });
}

function activate(draft: Draft, term: number, state: StateOf<"holding"> | StateOf<"asking">): Draft {
  const { session, epoch } = state;
  return draft
    .abandonRequest()
    .disarm("grace")
    .becomeStandby({ tag: "activating", term, epoch, session })
    .add({ tag: "discardStaged" }, { tag: "activate", epoch, term });
}

function whileActivating(draft: Draft, event: SideEvent): Draft {
  switch (event.tag) {
    case "activated":
      return enterAlone(draft, null).add({ tag: "openLinks", as: "dial" });
    case "recordUnread":
    case "timerFired":
      return pollOwnRecord(draft, event);
    case "activateFailed":
      return draft.end("failed", "the VM could not be activated");
    default:
      return draft;
  }
}
