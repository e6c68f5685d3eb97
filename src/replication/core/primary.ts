/**
 * The primary's state machine.
 *
 *                    +------------------------- lost, nothing declared -----------------------+
 *                    v                                                                        |
 *   booting --> alone --welcome--> syncing --copied, first epoch--> declaring --InSync--> protected --switchover--> handingOver
 *                 ^ ^                 |                                 |                     |                         |
 *                 | +---- lost -------+                                 +------- lost --------+                      granted
 *                 |                                                                v                                    v
 *   coldWaiting --+------------------ granted runAlone ------------------- arbitrating --owner is another--> ended(fenced)
 *
 * A FaultTolerant standby is declared in sync only once it has shown that it can load the device state. In a switchover the guest
 * stays paused here until the standby's own QEMU has loaded the final state, and resumes here if that fails.
 *
 * From `alone` a primary becomes `diverged` if its peer has writes that it lacks; see generation-conflict.ts.
 *
 * On release, a side drops its standby as if it were lost, and exits from `alone`: its output is open, and no other side
 * may take over until an engine of this side declares again.
 *
 * In a HighAvailability session, a loss pauses the guest and buffers its output before the quorum request; it resumes only with
 * the grant. A switchover or a change to FaultTolerant first copies the memory, which makes the session FaultTolerant.
 * The opposite change drops the standby and resyncs it incrementally.
 *
 * A FaultTolerant session survives the failure of its data link while another link is up: the session resumes
 * there from the standby's last complete epoch without losing protection, and unacknowledged data is sent again.
 * A session of either mode moves to a preferred link in the same way.
 *
 * "Lost" otherwise means a failed data link, a failed session, a standby that reports itself stale, or an
 * acknowledgement timeout. The primary then buffers its output and requests arbitration from the quorum; it never decides by
 * itself.
 *
 * A sent declareInSync may have been applied even without a response, so from then on only `runAlone` opens the output, or
 * `replacePeer`, its equivalent for a pair with a new peer.
 * Superseding a request is safe because each names its expected version, so one of the two is refused.
 */
import { unreachable } from "../../lib/assert.ts";
import { defersColdStart } from "./cold-start.ts";
import { refuseDuringConflict } from "./generation-conflict.ts";
import { advanceAsOwner } from "./generation.ts";
import { type Message, PROTOCOL_VERSION } from "./messages.ts";
import type {
  EpochProgress,
  FoundGuestState,
  PrimarySide,
  LastReceived,
  PrimaryState,
  Side,
  SideEvent,
} from "./side-state.ts";
import { Draft } from "./step.ts";

type StateOf<Tag extends PrimaryState["tag"]> = Extract<PrimaryState, { readonly tag: Tag }>;
type QuorumResponseEvent = Extract<SideEvent, { readonly tag: "quorumAnswered" }>;
type Session = StateOf<"declaring"> | StateOf<"protected"> | StateOf<"handingOver">;

/**
 * Enters the primary role according to the state in which the guest was found. A Stale record is not permission to run
 * alone: the previous engine's declareInSync may still be in flight, and only a new record version invalidates it.
 */
export function enterOwner(draft: Draft, found: FoundGuestState): Draft {
  if (found === "running") {
    // Its output may still be open. In HighAvailability the standby may boot it; otherwise the previous engine may have
    // died between pausing and resuming the guest.
    const mayBootElsewhere = draft.side.mode === "HighAvailability" && draft.side.record?.peerState === "InSync";
    draft.add({ tag: "holdOutput" }, { tag: mayBootElsewhere ? "pauseGuest" : "resumeGuest" });
    return arbitrate(draft.add({ tag: "openLinks", as: "dial" }), null, mayBootElsewhere);
  }
  if (draft.side.record?.peerState === "InSync") {
    // The standby may still have the memory that was lost here, and resuming is better than booting from the local disks.
    return draft.becomePrimary({ tag: "coldWaiting", requesting: false }).arm("coldGrace").arm("look");
  }
  return requestRunAlone(draft.becomePrimary({ tag: "coldWaiting", requesting: true }));
}

/** Enters `alone`: the guest runs here, the quorum forbids a takeover, and a standby is needed. */
export function enterAlone(draft: Draft, last: LastReceived | null): Draft {
  return sendHelloOnAllLinks(
    draft.becomePrimary({ tag: "alone", last }).add({ tag: "openOutput" }, { tag: "announceGuest" }),
  );
}

export function stepPrimary(side: PrimarySide, event: SideEvent): Draft {
  const draft = new Draft(side);
  const { state } = side;
  const common = inAnyState(draft, event, state);
  if (common !== undefined) {
    return common;
  }
  switch (state.tag) {
    case "alone":
      return whileAlone(draft, event, state);
    case "syncing":
      return whileSyncing(draft, event, state);
    case "declaring":
      return whileDeclaring(draft, event, state);
    case "protected":
      return whileProtected(draft, event, state);
    case "arbitrating":
      return whileArbitrating(draft, event, state);
    case "handingOver":
      return whileHandingOver(draft, event, state);
    case "coldWaiting":
      return whileColdWaiting(draft, event, state);
    case "diverged":
      return whileDiverged(draft, event, state);
    case "booting":
      return whileBooting(draft, event);
    default:
      return unreachable(state);
  }
}

/** Transitions common to all primary states. */
function inAnyState(draft: Draft, event: SideEvent, state: PrimaryState): Draft | undefined {
  switch (event.tag) {
    case "guestDied":
      notifyGuestDied(draft, state);
      return draft.add({ tag: "discardOutput" }).end("restart", "QEMU died");
    case "guestShutDown":
      draft.sendAll({ tag: "guestShutDown" });
      return draft.end("ended", "the VM was shut down from inside");
    case "releaseAsked":
      return onReleaseRequested(draft, state);
    case "linkUp":
      return sendHello(draft, event.link);
    case "received":
      if (event.message.tag === "hello" && draft.side.isRefusing === true) {
        return refuseDuringConflict(draft, event.link, event.message);
      }
      return event.message.tag === "refuse" ? onRefused(draft, event.link, event.message) : undefined;
    case "recordRead":
      return draft.side.record?.owner === draft.side.node ? undefined : fence(draft);
    default:
      return undefined;
  }
}

/** Notifies a standby that can take over. One without state from this engine will shortly see the links close. */
function notifyGuestDied(draft: Draft, state: PrimaryState): void {
  const session = "session" in state ? state.session : "last" in state ? state.last?.session : undefined;
  if (session !== undefined) {
    draft.sendAll({ tag: "guestDied", epoch: draft.side.epoch, session });
  }
}

/** Repeats the handshake on links that outlived a session, to get a new welcome. */
function sendHelloOnAllLinks(draft: Draft): Draft {
  draft.side.links.forEach((link) => sendHello(draft, link));
  return draft;
}

function sendHello(draft: Draft, link: string): Draft {
  const hello = createHello(draft.side);
  return hello === undefined ? draft.add({ tag: "closeLink", link }) : draft.send(link, hello);
}

/** Undefined without a QEMU or a record. */
export function createHello(side: Side): Extract<Message, { tag: "hello" }> | undefined {
  const { guest, node, record, shape } = side;
  if (shape === null || record === null) {
    return undefined;
  }
  const hello = {
    tag: "hello",
    version: PROTOCOL_VERSION,
    guest,
    node,
    term: record.term,
    shape,
    checksLoad: true,
    engine: side.nonce,
  } as const;
  const generation = record.owner === node ? advanceAsOwner(side.generation, record) : side.generation;
  return generation === undefined ? hello : { ...hello, generation };
}

function onRefused(draft: Draft, link: string, message: Extract<Message, { tag: "refuse" }>): Draft {
  draft.add({ tag: "reportRefusal", code: message.code, message: message.message });
  if (message.code === "StaleTerm") {
    draft.add({ tag: "readRecord" });
  }
  if (message.code === "Diverged" && draft.side.state.tag === "alone") {
    draft.becomePrimary({ tag: "diverged", overrideTerm: draft.side.generation?.overrideTerm ?? 0 });
    draft.add({ tag: "holdOutput" }, { tag: "pauseGuest" });
  }
  return draft.add({ tag: "closeLink", link });
}

/** Only this side can declare the peer in sync, so it still has the quorum's permission to run alone. */
function whileDiverged(draft: Draft, event: SideEvent, state: StateOf<"diverged">): Draft {
  const isForced = (draft.side.record?.override?.term ?? 0) > state.overrideTerm && isStillOwner(draft);
  if (isForced || (event.tag === "received" && event.message.tag === "welcome")) {
    return enterAlone(draft, null).add({ tag: "resumeGuest" });
  }
  return event.tag === "stopAsked" ? draft.end("stopped", "stop requested") : draft;
}

/** Fences this side after its term has ended: kills the guest and discards its buffered output. */
function fence(draft: Draft): Draft {
  const term = draft.side.record?.term ?? 0;
  return draft
    .add({ tag: "killGuest" }, { tag: "discardOutput" })
    .end("fenced", `the VM belongs to ${draft.side.record?.owner ?? "another node"} since term ${term.toString()}`);
}

/** Ignores the request while a quorum decision is pending, because the event is repeated. */
function onReleaseRequested(draft: Draft, state: PrimaryState): Draft {
  switch (state.tag) {
    case "alone":
      return release(draft);
    case "syncing":
      if (state.held) {
        return draft;
      }
      draft.add({ tag: "endSession", session: state.session, acked: 0 });
      return release(closeDataLink(draft, state.link));
    case "declaring":
      return onStandbyLost(draft, state, state.requested || state.held);
    case "protected":
      return onStandbyLost(draft, state, true);
    case "arbitrating":
    case "handingOver":
    case "diverged":
    case "coldWaiting":
    case "booting":
      return draft;
    default:
      return unreachable(state);
  }
}

function release(draft: Draft): Draft {
  return draft.add({ tag: "openOutput" }).end("released", "the VM continues here without protection, as requested");
}

function boot(draft: Draft): Draft {
  return draft
    .disarm("retry", "look", "coldGrace")
    .becomePrimary({ tag: "booting" })
    .add({ tag: "startGuest", as: "primary" });
}

function runFromDisks(draft: Draft): Draft {
  return enterAlone(draft, null).add({ tag: "resumeGuest" }, { tag: "openLinks", as: "dial" });
}

function whileBooting(draft: Draft, event: SideEvent): Draft {
  switch (event.tag) {
    case "volumesChecked":
      return event.isUnbootable || draft.side.coldStart === "Check" ? draft.set({ isUnbootable: true }) : draft;
    case "guestReady":
      return draft.side.isUnbootable === true ? draft : runFromDisks(draft);
    case "guestFailed":
      return draft.end("failed", "the VM could not be started");
    case "stopAsked":
      return draft.end("stopped", "stop requested");
    default:
      return draft;
  }
}

function whileAlone(draft: Draft, event: SideEvent, state: StateOf<"alone">): Draft {
  if (event.tag === "received" && event.message.tag === "welcome") {
    return startSync(draft, event.link, event.message, { last: state.last, held: false });
  }
  if (event.tag === "recordUnread" || event.tag === "timerFired") {
    return pollOwnRecord(draft, event);
  }
  return event.tag === "stopAsked" ? draft.end("stopped", "stop requested; the VM continues without a standby") : draft;
}

/**
 * Polls the record after a hand-over. The new owner learns the term from its peer, but reports the old term until it
 * has read the record, so its report does not yet show that it runs the guest.
 */
export function pollOwnRecord(draft: Draft, event: { readonly tag: "recordUnread" | "timerFired" }): Draft {
  if (draft.side.record?.owner === draft.side.node) {
    return draft;
  }
  return event.tag === "recordUnread" ? draft.arm("look") : draft.add({ tag: "readRecord" });
}

function startSync(
  draft: Draft,
  link: string,
  welcome: Extract<Message, { tag: "welcome" }>,
  from: { readonly last: LastReceived | null; readonly held: boolean },
): Draft {
  const { mode } = draft.side;
  const sessionCount = draft.side.sessionCount + 1;
  const term = draft.side.record?.term ?? 0;
  const session = `${term.toString()}.${draft.side.nonce}.${sessionCount.toString()}`;
  const { holds } = welcome;
  // Only changes since the last session's acknowledged epoch are tracked. If an ack was lost, the standby's epoch is newer.
  const isKnown = holds !== null && from.last?.session === holds.session && holds.epoch >= from.last.epoch;
  const delta = isKnown ? ({ tag: "delta", ...holds } as const) : undefined;
  const memory = from.last?.mode === "FaultTolerant" && delta !== undefined ? delta : ({ tag: "full" } as const);
  const ram = mode === "FaultTolerant" ? memory : ({ tag: "firmware" } as const);
  const disks = delta !== undefined && welcome.disksKnown ? delta : ({ tag: "hashes" } as const);
  draft
    .set({ sessionCount })
    .becomePrimary({ tag: "syncing", session, link, mode, held: from.held, copied: false })
    .send(link, { tag: "syncBegin", session, ram, disks })
    .add({ tag: "beginSync", session, link, ram, disks });
  // The NIC of a standby's pod has the guest's address before QEMU does, and may have attracted the guest's traffic.
  return from.held ? draft : draft.add({ tag: "announceGuest" });
}

function whileSyncing(draft: Draft, event: SideEvent, state: StateOf<"syncing">): Draft {
  if (isStandbyLoss(event, state)) {
    draft.add({ tag: "endSession", session: state.session, acked: 0 });
    closeDataLink(draft, state.link);
    // This session's partial copy is unusable, and has overwritten part of any earlier state on the standby.
    return state.held ? arbitrate(draft, null, false) : enterAlone(draft, null);
  }
  switch (event.tag) {
    case "copied":
      return event.session === state.session ? onCopied(draft, state) : draft;
    case "captured":
      return event.session === state.session ? onFirstCaptured(draft, event.epoch, state) : draft;
    case "quorumAnswered":
      return state.held ? onResponseWhileHeld(draft, event, state) : draft;
    case "timerFired":
      return event.timer === "retry" ? retryRequest(draft) : draft;
    case "stopAsked":
      return draft.end("stopped", "stop requested before the standby was in sync");
    default:
      return draft;
  }
}

/** Only a leased gate makes packets wait for disk writes, and no client may see one that follows the first epoch unconfirmed. */
function onCopied(draft: Draft, state: StateOf<"syncing">): Draft {
  if (state.mode === "HighAvailability") {
    draft.add({ tag: "leaseOutput" });
  }
  return draft
    .becomePrimary({ ...state, copied: true })
    .add({ tag: "startEpochs", session: state.session, first: draft.side.epoch + 1 });
}

function onFirstCaptured(draft: Draft, epoch: number, state: StateOf<"syncing">): Draft {
  const epochs = { first: epoch, captured: epoch, acked: epoch - 1 };
  return draft
    .set({ epoch })
    .abandonRequest()
    .becomePrimary({
      tag: "declaring",
      session: state.session,
      link: state.link,
      mode: state.mode,
      held: state.held,
      epochs,
      requested: false,
    })
    .arm("ackOverdue");
}

/** Applies the runAlone response of an arbitration that the returning standby interrupted. */
function onResponseWhileHeld(draft: Draft, event: QuorumResponseEvent, state: StateOf<"syncing">): Draft {
  if (isStaleResponse(draft, event)) {
    return draft;
  }
  switch (event.outcome.tag) {
    case "granted":
      draft.abandonRequest().becomePrimary({ ...state, held: false });
      // The first epoch may be in progress, and output opened now would stay open after its pause. It will be released soon.
      draft.add({ tag: "announceGuest" });
      return state.copied ? draft : draft.add({ tag: "openOutput" });
    case "refused":
      return isStillOwner(draft) ? requestRunAlone(draft) : fence(draft);
    default:
      return draft.arm("retry");
  }
}

function whileDeclaring(draft: Draft, event: SideEvent, state: StateOf<"declaring">): Draft {
  if (isStandbyLoss(event, state)) {
    return onStandbyLost(draft, state, state.requested || state.held);
  }
  switch (event.tag) {
    case "captured":
      return onCaptured(draft, event, state);
    case "received":
      if (event.message.tag === "loadChecked" && event.message.session === state.session) {
        return declare(draft, state);
      }
      return onAck(draft, event.message, state, (epochs) =>
        state.mode === "HighAvailability"
          ? declare(draft, { ...state, epochs })
          : requestLoadCheck(draft.becomePrimary({ ...state, epochs }), state, epochs),
      );
    case "quorumAnswered":
      return onDeclareResponse(draft, event, state);
    case "timerFired":
      return event.timer === "retry" ? retryRequest(draft) : draft;
    case "stopAsked":
      return draft.end("stopped", "stop requested before the standby was in sync");
    default:
      return draft;
  }
}

/** Requests the load check when the standby has acknowledged its first checkpoint. */
function requestLoadCheck(draft: Draft, { session, link, mode, epochs }: Session, now: EpochProgress): Draft {
  const isFirst = mode === "FaultTolerant" && epochs.acked < epochs.first && now.acked >= now.first;
  return isFirst ? draft.send(link, { tag: "checkLoad", session }) : draft;
}

function declare(draft: Draft, state: StateOf<"declaring">): Draft {
  draft.becomePrimary({ ...state, requested: true });
  return state.requested ? draft : draft.requestChange({ tag: "declareInSync", epoch: state.epochs.acked });
}

function onDeclareResponse(draft: Draft, event: QuorumResponseEvent, state: StateOf<"declaring">): Draft {
  if (isStaleResponse(draft, event)) {
    return draft;
  }
  switch (event.outcome.tag) {
    case "granted": {
      if (!isStillOwner(draft)) {
        return fence(draft); // A later response arrived first and showed that the standby took over.
      }
      const { session, link, mode, epochs } = state;
      const { version } = event.outcome.record;
      const next = { tag: "protected", session, link, mode, epochs, isResuming: false } as const;
      const generation = {
        ...advanceAsOwner(draft.side.generation, draft.side.record ?? event.outcome.record),
        syncedVersion: version,
      };
      draft.abandonRequest().set({ generation }).becomePrimary(next);
      draft.send(link, { tag: "inSync", session, epoch: epochs.acked, version, generation });
      draft.add({ tag: "announceGuest" });
      return isDeclared(draft) ? reconcileMode(draft, next) : onStandbyLost(draft, next, true);
    }
    case "refused":
      return isStillOwner(draft)
        ? draft.requestChange({ tag: "declareInSync", epoch: state.epochs.acked })
        : fence(draft);
    default:
      return draft.arm("retry");
  }
}

function whileProtected(draft: Draft, event: SideEvent, state: StateOf<"protected">): Draft {
  if (isStandbyLoss(event, state)) {
    const [link] = event.tag === "linkDown" && isResumable(state) ? draft.side.links : [];
    return link === undefined ? onStandbyLost(draft, state, true) : resume(draft, link, state);
  }
  switch (event.tag) {
    case "captured":
      return onCaptured(draft, event, state);
    case "received":
      return onStandbyMessage(draft, event, state, (epochs) => {
        const next = { ...state, epochs, isResuming: false };
        // After a change from HighAvailability, a standby that fails the check reports itself stale.
        requestLoadCheck(draft.becomePrimary(next), state, epochs);
        return defersMemoryCopy(state) ? reconcileMode(draft, next) : draft;
      });
    case "linkPreferred":
      return moveSession(draft, event.link, state);
    case "recordRead":
      return isDeclared(draft) ? draft : onStandbyLost(draft, state, true);
    case "modeAsked":
      return reconcileMode(draft, state);
    case "copied":
      return isExpectedMemoryCopy(draft, event, state) ? startCheckpoints(draft, state) : draft;
    case "switchoverAsked":
    case "stopAsked":
      draft.becomePrimary({ ...state, tag: "handingOver", finalEpoch: 0, requested: false, lost: false });
      return state.mode === "HighAvailability" ? copyMemory(draft, state) : captureFinal(draft, state);
    default:
      return draft;
  }
}

/** An override marks the standby as stale, even one in sync. It cannot take over until a new session declares it again. */
const isDeclared = ({ side }: Draft): boolean => side.record?.peerState !== "Stale";

/** The bulk copy before the first epoch is never resent, so it must have been acknowledged. */
function isResumable({ mode, epochs }: StateOf<"protected">): boolean {
  return mode === "FaultTolerant" && epochs.acked >= epochs.first;
}

/** Resumes the session on another link. The response has the same timeout as an acknowledgement. */
function resume(draft: Draft, link: string, state: StateOf<"protected">): Draft {
  return draft
    .becomePrimary({ ...state, link, isResuming: true })
    .arm("ackOverdue")
    .send(link, { tag: "resume", session: state.session });
}

/** The old link is closed, so that nothing sent there meanwhile can mix with a resend if the session has to go back. */
function moveSession(draft: Draft, link: string, state: StateOf<"protected">): Draft {
  const { epochs, isResuming } = state;
  const isPossible =
    link !== state.link && draft.side.links.includes(link) && !isResuming && epochs.acked >= epochs.first;
  return isPossible ? resume(closeDataLink(draft, state.link), link, state) : draft;
}

/** A copy is not sent again, so it must wait until the session has arrived on its new link. */
const defersMemoryCopy = ({ mode, isResuming }: InSyncState): boolean => mode === "HighAvailability" && isResuming;

const copyMemory = (draft: Draft, state: InSyncState): Draft =>
  defersMemoryCopy(state) ? draft : draft.add({ tag: "copyMemory", session: state.session });

type Received = Extract<SideEvent, { tag: "received" }>;
type InSyncState = StateOf<"protected"> | StateOf<"handingOver">;
type OnProgress = (epochs: EpochProgress) => Draft;

/** Tracks the standby's progress. While resuming, only `resumed` on the new link is accepted. */
function onStandbyMessage(
  draft: Draft,
  { link, message }: Received,
  state: InSyncState,
  onProgress: OnProgress,
): Draft {
  if (!state.isResuming) {
    return onAck(draft, message, state, onProgress);
  }
  return message.tag === "resumed" && message.session === state.session && link === state.link
    ? onResumed(draft, message.epoch, state, onProgress)
    : draft;
}

/** The standby's response also counts as an acknowledgement, because an earlier one may have been lost with its link. */
function onResumed(draft: Draft, epoch: number, { session, link, epochs }: InSyncState, onProgress: OnProgress): Draft {
  if (epoch < epochs.acked || epoch > epochs.captured) {
    return draft; // This epoch is impossible, so let the request time out.
  }
  if (epoch > epochs.acked) {
    draft.add({ tag: "releaseOutput", throughEpoch: epoch });
  }
  draft.add({ tag: "resumeStream", session, link, from: epoch + 1 });
  if (epoch < epochs.captured) {
    draft.arm("ackOverdue");
  } else {
    draft.disarm("ackOverdue");
  }
  return onProgress({ ...epochs, acked: epoch });
}

/** Converts the session to the desired mode while the guest runs. */
function reconcileMode(draft: Draft, state: StateOf<"protected">): Draft {
  if (state.mode === draft.side.mode) {
    return draft;
  }
  return state.mode === "HighAvailability" ? copyMemory(draft, state) : onStandbyLost(draft, state, true);
}

/** A finished copy is ignored if the session is already FaultTolerant, or no longer needs to be. */
function isExpectedMemoryCopy(
  draft: Draft,
  event: Extract<SideEvent, { tag: "copied" }>,
  state: StateOf<"protected"> | StateOf<"handingOver">,
): boolean {
  const needsMemory = state.tag === "handingOver" || draft.side.mode === "FaultTolerant";
  return event.session === state.session && state.mode === "HighAvailability" && needsMemory;
}

/** Makes the session FaultTolerant, once the next epoch will complete the standby's copy of the memory. */
function startCheckpoints(draft: Draft, state: StateOf<"protected"> | StateOf<"handingOver">): Draft {
  const first = draft.side.epoch + 1;
  return draft
    .becomePrimary({ ...state, mode: "FaultTolerant", epochs: { ...state.epochs, first } })
    .add({ tag: "startEpochs", session: state.session, first });
}

function onCaptured(draft: Draft, event: Extract<SideEvent, { tag: "captured" }>, state: Session): Draft {
  if (event.session !== state.session || event.epoch <= state.epochs.captured) {
    return draft;
  }
  draft.set({ epoch: event.epoch });
  draft.becomePrimary({ ...state, epochs: { ...state.epochs, captured: event.epoch } });
  return draft.side.timers.includes("ackOverdue") ? draft : draft.arm("ackOverdue");
}

/** Releases the output that an acknowledgement covers. Acknowledgements of other sessions and old ones change nothing. */
function onAck(draft: Draft, message: Message, state: Session, onProgress: (epochs: EpochProgress) => Draft): Draft {
  const { session, epochs } = state;
  if (message.tag !== "ack" || message.session !== session) {
    return draft;
  }
  if (message.epoch <= epochs.acked || message.epoch > epochs.captured) {
    return draft;
  }
  draft.add({ tag: "releaseOutput", throughEpoch: message.epoch }).disarm("ackOverdue");
  if (message.epoch < epochs.captured) {
    draft.arm("ackOverdue");
  }
  return onProgress({ ...epochs, acked: message.epoch });
}

function isStandbyLoss(event: SideEvent, state: { readonly session: string; readonly link: string }): boolean {
  switch (event.tag) {
    case "linkDown":
      return event.link === state.link;
    case "received":
      return event.message.tag === "stale" && event.message.session === state.session;
    case "sessionFailed":
      return event.session === state.session;
    case "timerFired":
      return event.timer === "ackOverdue" || event.timer === "loadOverdue";
    default:
      return false;
  }
}

function onStandbyLost(draft: Draft, state: Session, mayBeInSync: boolean): Draft {
  const { session, epochs, mode } = state;
  const last = lastReceivedOf(state);
  const mustPause = mayBeInSync && mode === "HighAvailability";
  if (mustPause) {
    // Order matters: ending the session completes writes that the standby may not have.
    draft.add({ tag: "holdOutput" }, { tag: "pauseGuest" });
  }
  draft.abandonRequest().disarm("ackOverdue", "loadOverdue").add({ tag: "endSession", session, acked: epochs.acked });
  closeDataLink(draft, state.link);
  return mayBeInSync ? arbitrate(draft, last, mustPause) : enterAlone(draft, last);
}

/** The standby has no known state until it has acknowledged the first epoch. */
function lastReceivedOf({ session, epochs, mode }: Session): LastReceived | null {
  return epochs.acked >= epochs.first ? { session, epoch: epochs.acked, mode } : null;
}

/** Closes the data link, which is then redialled, so that no frame of the old session can follow. */
function closeDataLink(draft: Draft, link: string): Draft {
  return draft.side.links.includes(link)
    ? draft.set({ links: draft.side.links.filter((other) => other !== link) }).add({ tag: "closeLink", link })
    : draft;
}

function arbitrate(draft: Draft, last: LastReceived | null, paused: boolean): Draft {
  draft.becomePrimary({ tag: "arbitrating", last, paused });
  if (mayYield(draft)) {
    draft.abandonRequest().arm("yield");
  } else {
    requestRunAlone(draft);
  }
  return sendHelloOnAllLinks(paused ? draft : draft.arm("heldTooLong"));
}

/** Returns true if the standby may be healthier and, as far as is known, can take over. */
function mayYield({ side: { isImpaired, record } }: Draft): boolean {
  return isImpaired && record?.peerState === "InSync";
}

function whileArbitrating(draft: Draft, event: SideEvent, state: StateOf<"arbitrating">): Draft {
  switch (event.tag) {
    case "quorumAnswered":
      return isStaleResponse(draft, event) ? draft : onArbitrated(draft, event, state);
    case "timerFired":
      if (event.timer === "heldTooLong") {
        return draft.becomePrimary({ ...state, paused: true }).add({ tag: "pauseGuest" });
      }
      if (event.timer === "yield") {
        return draft.side.ask === null ? requestRunAlone(draft) : draft;
      }
      return event.timer === "retry" ? retryRequest(draft) : draft;
    case "received":
      // HighAvailability cannot run with buffered output.
      return event.message.tag === "welcome" && draft.side.mode === "FaultTolerant"
        ? onWelcomeWhileArbitrating(draft, event.link, event.message, state)
        : draft;
    case "stopAsked":
      return draft.end("stopped", "stop requested while waiting for the quorum");
    default:
      return draft;
  }
}

function onArbitrated(draft: Draft, event: QuorumResponseEvent, state: StateOf<"arbitrating">): Draft {
  switch (event.outcome.tag) {
    case "granted":
      draft.abandonRequest().disarm("heldTooLong");
      enterAlone(draft, state.last);
      return state.paused ? draft.add({ tag: "resumeGuest" }) : draft;
    case "refused":
      return isStillOwner(draft) ? requestRunAlone(draft) : fence(draft);
    default:
      return draft.arm("retry");
  }
}

/** The standby returned before the quorum responded: resync with buffered output instead of staying paused. */
function onWelcomeWhileArbitrating(
  draft: Draft,
  link: string,
  welcome: Extract<Message, { tag: "welcome" }>,
  state: StateOf<"arbitrating">,
): Draft {
  draft.disarm("heldTooLong", "yield");
  if (state.paused) {
    draft.add({ tag: "resumeGuest" });
  }
  if (draft.side.ask === null) {
    requestRunAlone(draft); // Stop yielding to the standby.
  }
  return startSync(draft, link, welcome, { last: state.last, held: true });
}

function whileHandingOver(draft: Draft, event: SideEvent, state: StateOf<"handingOver">): Draft {
  if (!state.lost && abortsHandOver(event, state)) {
    return onLostDuringHandOver(draft, state);
  }
  switch (event.tag) {
    case "copied":
      return isExpectedMemoryCopy(draft, event, state) ? startCheckpoints(captureFinal(draft, state), state) : draft;
    case "captured":
      onCaptured(draft, event, state);
      return event.final && event.session === state.session
        ? draft.becomePrimary({
            ...(draft.side.state as PrimarySide["state"] & typeof state),
            finalEpoch: event.epoch,
          })
        : draft;
    case "received":
      return onMessageWhileHandingOver(draft, event, state);
    case "quorumAnswered":
      if (isStaleResponse(draft, event)) {
        return draft;
      }
      return state.lost ? onLostHandOverResponse(draft, event, state) : onHandOverResponse(draft, event, state);
    case "timerFired":
      return event.timer === "retry" ? retryRequest(draft) : draft;
    default:
      return draft;
  }
}

function onMessageWhileHandingOver(draft: Draft, event: Received, state: StateOf<"handingOver">): Draft {
  const { session, link, finalEpoch } = state;
  if (event.message.tag === "stateLoaded" && event.message.session === session && !state.requested) {
    draft.disarm("loadOverdue").becomePrimary({ ...state, requested: true });
    return draft.requestChange({ tag: "handOver", epoch: finalEpoch });
  }
  return onStandbyMessage(draft, event, state, (epochs) => {
    if (defersMemoryCopy(state)) {
      draft.add({ tag: "copyMemory", session });
    }
    // The released output has just made switches relearn this port.
    expectGuest(draft.becomePrimary({ ...state, epochs, isResuming: false }), state);
    const isFinalAcked = finalEpoch !== 0 && epochs.acked >= finalEpoch;
    return isFinalAcked ? draft.send(link, { tag: "loadState", session, epoch: finalEpoch }).arm("loadOverdue") : draft;
  });
}

/** A hand-over cannot be cancelled once the quorum request is sent. */
const abortsHandOver = (event: SideEvent, state: StateOf<"handingOver">): boolean =>
  event.tag === "stayAsked" ? !state.requested : isStandbyLoss(event, state);

/** The guest is paused from here on, so client traffic must queue on the side that resumes it. */
function captureFinal(draft: Draft, state: Pick<Session, "link" | "session">): Draft {
  return expectGuest(draft.add({ tag: "captureFinal" }), state);
}

const expectGuest = (draft: Draft, { link, session }: Pick<Session, "link" | "session">): Draft =>
  draft.send(link, { tag: "expectGuest", session });

function onLostDuringHandOver(draft: Draft, state: StateOf<"handingOver">): Draft {
  if (state.requested) {
    // It may have been granted, or still may be: only the response to another quorum request resolves this.
    const { session, epochs } = state;
    draft.disarm("ackOverdue", "retry").add({ tag: "endSession", session, acked: epochs.acked });
    closeDataLink(draft, state.link);
    return requestRunAlone(draft.becomePrimary({ ...state, lost: true }));
  }
  const last = lastReceivedOf(state);
  return onStandbyLost(draft, state, true).becomePrimary({ tag: "arbitrating", last, paused: true });
}

function onHandOverResponse(draft: Draft, event: QuorumResponseEvent, state: StateOf<"handingOver">): Draft {
  const { outcome } = event;
  const { session, epochs, link } = state;
  switch (outcome.tag) {
    case "granted":
      draft.send(link, { tag: "handOver", session, epoch: epochs.acked, term: outcome.record.term });
      return fence(draft);
    case "refused":
      if (!isStillOwner(draft)) {
        return fence(draft);
      }
      draft.add({ tag: "endSession", session, acked: epochs.acked });
      closeDataLink(draft, link);
      return arbitrate(draft.abandonRequest(), lastReceivedOf(state), true);
    default:
      return draft.arm("retry");
  }
}

/** handOver and runAlone were requested on the same version, so only one was applied; the record shows which. */
function onLostHandOverResponse(draft: Draft, event: QuorumResponseEvent, state: StateOf<"handingOver">): Draft {
  switch (event.outcome.tag) {
    case "granted":
      enterAlone(draft.abandonRequest(), lastReceivedOf(state));
      return draft.add({ tag: "resumeGuest" });
    case "refused":
      return isStillOwner(draft) ? requestRunAlone(draft) : fence(draft);
    default:
      return draft.arm("retry");
  }
}

function whileColdWaiting(draft: Draft, event: SideEvent, state: StateOf<"coldWaiting">): Draft {
  switch (event.tag) {
    case "timerFired":
      if (event.timer === "coldGrace") {
        return requestBoot(draft, state);
      }
      return state.requesting ? retryRequest(draft) : draft.add({ tag: "readRecord" });
    case "recordRead":
    case "recordUnread":
      return state.requesting ? draft : requestBoot(draft.arm("look"), state);
    case "coldStartAsked":
      return state.requesting ? draft : requestBoot(draft, state);
    case "quorumAnswered":
      return isStaleResponse(draft, event) ? draft : onColdStartResponse(draft, event, state);
    case "guestReady": {
      const ready = defersColdStart(draft.side) ? dropQemu(state) : ({ ...state, qemu: "ready" } as const);
      return state.qemu === "starting" ? requestBoot(draft.becomePrimary(ready), ready) : draft;
    }
    case "restorePending":
      return state.qemu === "starting"
        ? requestRunAlone(draft.becomePrimary({ tag: "coldWaiting", requesting: true }))
        : draft;
    default:
      return whileBooting(draft, event);
  }
}

/** Does nothing while the standby has priority. One that is in sync is given up only for volumes that can boot. */
function requestBoot(draft: Draft, state: StateOf<"coldWaiting">): Draft {
  const { timers, record, peer, isUnbootable } = draft.side;
  if (
    timers.includes("coldGrace") ||
    defersColdStart(draft.side) ||
    state.qemu === "starting" ||
    isUnbootable === true
  ) {
    return draft;
  }
  return state.qemu === undefined && record?.peerState === "InSync" && record.peer === peer
    ? draft.becomePrimary({ ...state, qemu: "starting" }).add({ tag: "startGuest", as: "primary" })
    : requestRunAlone(draft.becomePrimary({ ...state, requesting: true }));
}

function onColdStartResponse(draft: Draft, event: QuorumResponseEvent, state: StateOf<"coldWaiting">): Draft {
  switch (event.outcome.tag) {
    case "granted":
      draft.abandonRequest();
      return state.qemu === "ready" ? runFromDisks(draft.disarm("look")) : boot(draft);
    case "refused":
      if (isStillOwner(draft)) {
        return requestRunAlone(draft);
      }
      return fence(draft); // Taken over: the next engine is the standby.
    default:
      return draft.becomePrimary(dropQemu(state)).arm("retry");
  }
}

/** The agent checks for each new QEMU that no other site runs the VM. After a wait that is out of date, so it is replaced. */
const dropQemu = ({ tag, requesting }: StateOf<"coldWaiting">): StateOf<"coldWaiting"> => ({ tag, requesting });

/**
 * Requests permission to run without a standby. If the record names a different peer, the pair was recreated: the same
 * request replaces the peer, so that the old one cannot take over.
 */
function requestRunAlone(draft: Draft): Draft {
  const { record, peer } = draft.side;
  return draft.requestChange(
    record === null || record.peer === peer ? { tag: "runAlone" } : { tag: "replacePeer", peer },
  );
}

/** Resends the pending request, unless it is in flight or was abandoned. */
function retryRequest(draft: Draft): Draft {
  const { ask } = draft.side;
  if (ask === null || ask.inFlight) {
    return draft;
  }
  return draft.set({ ask: { ...ask, inFlight: true } }).add({ tag: "askQuorum", request: ask.request });
}

function isStaleResponse(draft: Draft, event: QuorumResponseEvent): boolean {
  return draft.side.ask?.request.requestId !== event.requestId;
}

function isStillOwner(draft: Draft): boolean {
  return draft.side.record?.owner === draft.side.node;
}
