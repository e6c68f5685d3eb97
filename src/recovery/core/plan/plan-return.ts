/**
 * Plans the failback of a recovered guest to its source site (annotation twinrun.dev/return). The vault drives the failback and
 * holds its state (cluster-returns.ts). The operator polls it and records the response:
 *
 *   Asked --the vault agrees--> Sending --> Copying --> Stopping --> Finishing --> Returned
 *     +--the annotation is removed or the ProtectedVM is deleted, and the vault agrees--> CalledOff
 *     +--the ProtectedVM is deleted, and the guest was started elsewhere meanwhile--> Overtaken
 *
 * From Sending on the guest's agents send its points to that vault (pair-recovery.ts), and that is also how they
 * learn that it must pause. So that order is removed only after the vault has confirmed a cancellation: without
 * it the guest would resume here regardless of the source site.
 */
import { RECOVERY_ASKED_BY_ANNOTATION } from "../../../api/recover-from.ts";
import { type RecoveryStatus } from "../../../api/protected-vm.ts";
import { hasLeft, RETURN_ANNOTATION, RETURN_SENTENCE_MAX, type ReturnStatus } from "../../../api/recovery-return.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { findCourier, findReturnOrder, isSuperseded } from "../../../cluster/core/guest/courier-view.ts";
import { findSource } from "../../../cluster/core/guest/guest-source.ts";
import { type PairView } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, type Observed, type PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { type RecoveryStep, type ReturnAnswer } from "../../../cluster/core/guest/recovery-facts.ts";
import { type Verdict } from "../../../cluster/core/guest/verdicts.ts";
import { keepRecovery } from "./plan-recovery.ts";
import { nameDisks } from "./recovered-machine.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type ReturnPlan = {
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
  readonly findings: { readonly recovery: RecoveryStatus; readonly ready?: Verdict<"NotRunning"> };
  /** A deletion would leave the guest running unprotected, so it waits until the failback is complete or cancelled. */
  readonly holdsDeletion: boolean;
  readonly recheckAfterMs: number | undefined;
};

type Wish = "return" | "stay" | "abandon";
type Subject = {
  readonly observed: Observed;
  readonly view: PairView | undefined;
  readonly recovery: RecoveryStatus;
  readonly wish: Wish;
};
type Known = Omit<ReturnStatus, "message">;
type Followed = { readonly known: Known; readonly step?: RecoveryStep; readonly askInMs?: number };

const ASK_MS = 2_000;
/** Back off, because an unresponsive vault blocks the operator's other work on this guest. */
const ASK_FAILED_MS = 15_000;
const SOON_MS = 100;

/** For a guest whose recovery is complete. Undefined if no failback was ever requested. */
export function planReturnHome(observed: Observed, view: PairView | undefined): ReturnPlan | undefined {
  const recovery = keepRecovery(observed);
  if (recovery?.use !== "Takeover") {
    return undefined;
  }
  const subject = { observed, view, recovery, wish: readWish(observed) };
  const current = findCurrent(subject);
  return current && encodePlan(subject, isOver(current) ? { known: current } : follow(subject, current));
}

const isOver = ({ phase }: Pick<Known, "phase">): boolean => ["Returned", "CalledOff", "Overtaken"].includes(phase);

function readWish({ protectedVm: { metadata } }: Observed): Wish {
  const value = metadata.annotations?.[RETURN_ANNOTATION];
  if (value === "abandon") {
    return "abandon";
  }
  return value === "true" && metadata.deletionTimestamp === undefined ? "return" : "stay";
}

/** The failback in the agents' order takes precedence over the status. The next one starts after that order is removed. */
function findCurrent({ observed, recovery, wish }: Subject): Known | undefined {
  const { nowMs, protectedVm, pair } = observed;
  const [known, order] = [recovery.return, findReturnOrder(pair)];
  const since = encodeTime(nowMs);
  if (order !== undefined) {
    return known?.id === order.guest.uid ? known : { id: order.guest.uid, phase: "Sending", since, vault: order.vault };
  }
  const isNew = wish === "return" && (known === undefined || known.phase === "CalledOff");
  return isNew
    ? { id: `return-${protectedVm.metadata.uid ?? ""}-${nowMs.toString(36)}`, phase: "Asked", since }
    : known;
}

function follow(subject: Subject, current: Known): Followed {
  const { observed, wish } = subject;
  const held = wish === "return" && current.phase === "Asked" ? findHold(subject, current) : undefined;
  if (held !== undefined) {
    return held;
  }
  const step = encodeStep(subject, current);
  const answer = findAnswer(observed, current, step);
  if (answer === undefined) {
    return { known: current, step };
  }
  const known = answer.tag === "told" ? hear(subject, current, answer) : hearFailure(wish, current, answer.message);
  const askInMs = (answer.tag === "told" ? ASK_MS : ASK_FAILED_MS) - elapsedSince(answer.atMs, observed.nowMs);
  if (isOver(known)) {
    return { known, askInMs: SOON_MS };
  }
  return askInMs > 0 ? { known, askInMs } : { known, step };
}

/**
 * Checks the preconditions of a failback. A CRD of an earlier release drops the failback from the status
 * (crd-compatibility.ts), hiding it from users and from the next operator. So it must be stored first.
 */
function findHold(subject: Subject, current: Known): Followed | undefined {
  const refusal = findRefusal(subject);
  if (refusal !== undefined) {
    return { known: { ...current, obstacle: refusal } };
  }
  const stored = subject.observed.protectedVm.status?.recovery?.return;
  return stored?.id === current.id ? undefined : { known: current, askInMs: ASK_MS };
}

function findAnswer({ recovery: facts }: Observed, { id }: Known, { tag }: RecoveryStep): ReturnAnswer | undefined {
  const answer = facts?.returnAnswer;
  return answer?.id === id && answer.asked === tag ? answer : undefined;
}

function encodeStep({ observed, recovery, wish }: Subject, { id }: Known): RecoveryStep {
  const { uid, generation = 0 } = recovery;
  const ids = recovery.disks.map(({ name }) => name);
  const disks = nameDisks(ids).map((sentAs, index) => ({ id: ids[index] ?? "", sentAs }));
  if (wish === "return") {
    return { tag: "followReturn", id, uid, generation, disks };
  }
  // Unlike cancelling an overtaken failback, a deletion is not a decision to run a second copy of the guest.
  const isDeleted = observed.protectedVm.metadata.deletionTimestamp !== undefined;
  return { tag: "callOffReturn", id, uid, ...(isDeleted ? { unlessOvertaken: true } : {}) };
}

/** Agents connect to one vault only. During a failback they would miss that a DRPolicy's vault has started the guest. */
function findRefusal({ observed, view }: Subject): string | undefined {
  if (observed.protectedVm.spec.disasterRecovery === undefined) {
    return undefined;
  }
  const courier = findCourier(view);
  return courier !== undefined && isSuperseded(courier)
    ? "the VM was started at a third site through its DRPolicy: fail it back here first"
    : "a VM cannot use a DRPolicy during a failback: remove spec.disasterRecovery";
}

function hear(subject: Subject, current: Known, { progress, vault }: Extract<ReturnAnswer, { tag: "told" }>): Known {
  const { phase, readBytes: crossedBytes } = progress;
  const known = { ...current, phase, vault, crossedBytes, obstacle: undefined };
  const needsGuest = !isOver(known) && !hasLeft(known);
  return { ...known, obstacle: (needsGuest ? findObstacleHere(subject) : undefined) ?? progress.obstacle };
}

function findObstacleHere({ view, observed }: Subject): string | undefined {
  if (view?.hasEnded === true) {
    return "the VM is shut down, and must run to send its disks: annotate it with twinrun.dev/start=true";
  }
  const trouble = findReturnOrder(observed.pair) && findCourier(view)?.trouble;
  return trouble === undefined || ["Superseded", "LinkTooSlow", "LogFull"].includes(trouble.reason)
    ? undefined
    : `the VM's points do not reach the vault: ${trouble.message}`;
}

/** Until the vault accepts, the agents have no order, so no other site can have received the guest. */
function hearFailure(wish: Wish, current: Known, message: string): Known {
  if (wish === "return") {
    return { ...current, obstacle: message };
  }
  if (wish === "abandon" || current.phase === "Asked") {
    return { ...current, phase: "CalledOff", obstacle: undefined };
  }
  const remedy = `if the vault is lost and the VM does not run at its source site, annotate it with ${RETURN_ANNOTATION}=abandon`;
  return { ...current, obstacle: `only the vault can cancel the failback, but ${message}; ${remedy}` };
}

const PHASE_WORDS: Readonly<Record<ReturnStatus["phase"], (site: string) => string>> = {
  Asked: (site) => `waiting for the vault to accept the failback to ${site}`,
  Sending: () => "the VM runs here, and sends its changes since the recovery to the vault",
  Copying: (site) => `the VM runs here, and ${site} brings its disks up to date`,
  Stopping: () => "the VM is stopped here, and sends its last point",
  Finishing: (site) => `the VM is paused here, and ${site} receives the remaining changes`,
  Returned: (site) =>
    `the VM has failed back to ${site} with all its data; it stays stopped here, and nothing is deleted`,
  CalledOff: (site) => `the failback to ${site} is cancelled, and the VM stays here`,
  Overtaken: (site) => `the failback to ${site} has ended, because the VM was started elsewhere meanwhile`,
};

function encodePlan({ observed, recovery }: Subject, { known, step, askInMs }: Followed): ReturnPlan {
  const { id, phase, since, vault, crossedBytes, obstacle } = known;
  const message = PHASE_WORDS[phase](recovery.site);
  const status: ReturnStatus = {
    id,
    phase,
    message,
    since,
    ...(obstacle === undefined ? {} : { obstacle: obstacle.slice(0, RETURN_SENTENCE_MAX) }),
    ...(vault === undefined ? {} : { vault }),
    ...(crossedBytes === undefined ? {} : { crossedBytes }),
  };
  return {
    actions: [...planForgetAsker(observed, status), ...(step === undefined ? [] : [{ tag: "recover", step } as const])],
    events: listEvents(recovery.return, status),
    findings: { recovery: { ...recovery, return: status }, ...encodeReady(observed, status) },
    holdsDeletion: phase === "CalledOff" ? isOrderToGo(observed) : !isOver(known),
    recheckAfterMs: step === undefined ? askInMs : SOON_MS,
  };
}

/** The pair of a guest without a source is not reconciled, so its order would never be removed. */
const isOrderToGo = (observed: Observed): boolean =>
  findReturnOrder(observed.pair) !== undefined && findSource(observed).tag === "found";

const encodeReady = ({ protectedVm }: Observed, status: ReturnStatus): Pick<ReturnPlan["findings"], "ready"> =>
  hasLeft(status) && protectedVm.metadata.deletionTimestamp === undefined
    ? { ready: { status: "False", reason: "NotRunning", message: status.message } }
    : {};

/** Removes the requester's name once the vault has it, unless it belongs to the next failback request. */
function planForgetAsker({ protectedVm: { metadata } }: Observed, { phase }: ReturnStatus): readonly Action[] {
  const { [RECOVERY_ASKED_BY_ANNOTATION]: asker, [RETURN_ANNOTATION]: asked } = metadata.annotations ?? {};
  const isNeeded = asked === "true" && (phase === "Asked" || phase === "CalledOff");
  return asker === undefined || isNeeded ? [] : [{ tag: "clearRequest", annotation: RECOVERY_ASKED_BY_ANNOTATION }];
}

function listEvents(
  before: ReturnStatus | undefined,
  { phase, message, obstacle }: ReturnStatus,
): readonly PlannedEvent[] {
  const reason = phase === "Returned" ? "Returned" : isOver({ phase }) ? "ReturnCalledOff" : "Returning";
  return [
    ...(before?.phase === phase ? [] : [{ type: "Normal", reason, message } as const]),
    ...(obstacle === undefined || before?.obstacle === obstacle
      ? []
      : [{ type: "Warning", reason: "ReturnWaits", message: obstacle } as const]),
  ];
}
