/**
 * A guest that was recovered here goes back to its former site (the annotation twinrun.dev/return). The vault leads the return, and
 * has all of its state (cluster-returns.ts). The operator asks for it again and again, and writes down what it hears:
 *
 *   Asked --the vault agrees--> Sending --> Copying --> Stopping --> Finishing --> Returned
 *     +--the annotation goes or the ProtectedVM is deleted, and the vault agrees--> CalledOff
 *     +--the ProtectedVM is deleted, and the guest was started elsewhere meanwhile--> Overtaken
 *
 * From Sending on the guest's agents are told to send its points to that vault (pair-recovery.ts), and that is also how they
 * hear that it has to stand still. So this order is taken away only when the vault has said that the return is called off: without
 * it the guest would go on here, whatever its former site does.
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
  /** A deletion would let the guest run on unprotected, so it waits until the return is complete or called off. */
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
/** A vault that does not answer keeps the operator waiting, which has more to do for the guest. */
const ASK_FAILED_MS = 15_000;
const SOON_MS = 100;

/** For a guest whose recovery is complete. Undefined if nobody has ever asked for its return. */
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

/** The return that the agents work for comes first, whatever the status says. The next one begins when they have let go of it. */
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
 * What keeps a return from beginning. A CustomResourceDefinition of an earlier release drops the return from the status
 * (crd-compatibility.ts): nobody could follow it, and the next operator would not know of it. So it has to be stored first.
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
  // Who deletes has not decided to run a second copy of the guest, as who calls an overtaken return off has.
  const isDeleted = observed.protectedVm.metadata.deletionTimestamp !== undefined;
  return { tag: "callOffReturn", id, uid, ...(isDeleted ? { unlessOvertaken: true } : {}) };
}

/** The agents listen to one vault. During a return nobody would hear that the vault of a DRPolicy has started the guest. */
function findRefusal({ observed, view }: Subject): string | undefined {
  if (observed.protectedVm.spec.disasterRecovery === undefined) {
    return undefined;
  }
  const courier = findCourier(view);
  return courier !== undefined && isSuperseded(courier)
    ? "the guest was started at yet another site by its DRPolicy: bring it back here first"
    : "a guest that returns sends no points by a DRPolicy: take spec.disasterRecovery away";
}

function hear(subject: Subject, current: Known, { progress, vault }: Extract<ReturnAnswer, { tag: "told" }>): Known {
  const { phase, readBytes: crossedBytes } = progress;
  const known = { ...current, phase, vault, crossedBytes, obstacle: undefined };
  const needsGuest = !isOver(known) && !hasLeft(known);
  return { ...known, obstacle: (needsGuest ? findObstacleHere(subject) : undefined) ?? progress.obstacle };
}

function findObstacleHere({ view, observed }: Subject): string | undefined {
  if (view?.hasEnded === true) {
    return "the guest is shut down, and only one that runs sends its disks: annotate it with twinrun.dev/start=true";
  }
  const trouble = findReturnOrder(observed.pair) && findCourier(view)?.trouble;
  return trouble === undefined || ["Superseded", "LinkTooSlow", "LogFull"].includes(trouble.reason)
    ? undefined
    : `the guest's points do not get to the vault: ${trouble.message}`;
}

/** Before the vault has agreed the agents were told nothing, so no site can have got the guest. */
function hearFailure(wish: Wish, current: Known, message: string): Known {
  if (wish === "return") {
    return { ...current, obstacle: message };
  }
  if (wish === "abandon" || current.phase === "Asked") {
    return { ...current, phase: "CalledOff", obstacle: undefined };
  }
  const remedy = `if the vault is lost and the guest does not run at its former site, annotate it with ${RETURN_ANNOTATION}=abandon`;
  return { ...current, obstacle: `only the vault can call the return off, but ${message}; ${remedy}` };
}

const PHASE_WORDS: Readonly<Record<ReturnStatus["phase"], (site: string) => string>> = {
  Asked: (site) => `the vault is asked to let the guest return to ${site}`,
  Sending: () => "the guest runs here, and the vault gets what it has written since its recovery",
  Copying: (site) => `the guest runs here, and ${site} brings its disks up to date`,
  Stopping: () => "the guest is stopped here, and sends its last point",
  Finishing: (site) => `the guest stands still here, and ${site} gets the rest`,
  Returned: (site) =>
    `the guest has returned to ${site} with all that it has written; it stays stopped here, and nothing is deleted`,
  CalledOff: (site) => `the return to ${site} is called off, and the guest stays here`,
  Overtaken: (site) => `the return to ${site} has ended, because the guest was started elsewhere meanwhile`,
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

/** The pair of a guest that has no source is not kept up, so its order would never go. */
const isOrderToGo = (observed: Observed): boolean =>
  findReturnOrder(observed.pair) !== undefined && findSource(observed).tag === "found";

const encodeReady = ({ protectedVm }: Observed, status: ReturnStatus): Pick<ReturnPlan["findings"], "ready"> =>
  hasLeft(status) && protectedVm.metadata.deletionTimestamp === undefined
    ? { ready: { status: "False", reason: "NotRunning", message: status.message } }
    : {};

/** The name goes once the vault has it, as after a takeover. One that comes with the request for the next return stays. */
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
