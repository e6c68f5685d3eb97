/**
 * A guest that comes back from a recovery point (spec.recoverFrom):
 *
 *   asked --vault has it--> chosen --volumes filled--> VirtualMachine: from here on a guest like any other that is adopted
 *                              |
 *                              +--volumes filled--> test instance --> judged; goes with the ProtectedVM
 *
 * What was chosen stands in the status, and is written before anything is made: an operator that starts anew goes on with the
 * same point. For a takeover the vault is told before that, so that the guest's former site stands still when it comes back.
 *
 * A guest that still runs there (`source: Running`) goes on until its volumes are filled. Only then is the vault told. It answers
 * with the guest's last point, and the volumes are brought to that by what has changed.
 */
import { type StalledReason, type ReadyReason } from "../../../api/conditions.ts";
import { type ProtectedVmSpec, type RecoveryStatus } from "../../../api/protected-vm.ts";
import { RECOVERY_ASKED_BY_ANNOTATION } from "../../../api/recover-from.ts";
import { viewAtPoint } from "../wire/point-view.ts";
import { type PointSummary, type KeptGuest } from "../../../replication/core/journal/recovery-order.ts";
import { type ClusterObject, isGoing, type ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";
import { readNodeState } from "../../../cluster/core/objects/node-fitness.ts";
import { findProbeObstacle } from "../../../cluster/core/objects/node-reports.ts";
import { hasLabels } from "../../../cluster/core/objects/placement-rule.ts";
import {
  type Action,
  deleteInstance,
  type Observed,
  type PlannedEvent,
} from "../../../cluster/core/guest/plan-types.ts";
import { type RecoveryFacts, type VaultAnswer } from "../../../cluster/core/guest/recovery-facts.ts";
import { type GuestIdentity } from "../../../cluster/core/guest/twin-template.ts";
import { type Verdict } from "../../../cluster/core/guest/verdicts.ts";
import { ruleOf } from "../../../cluster/core/pair/placement-input.ts";
import { type Filling, planFilling, planFillerRemoval } from "./fill-volume.ts";
import { chooseGuest, choosePoint, describeNewerDamage } from "./point-choice.ts";
import { buildMachine, type MadeMachine } from "./recovered-machine.ts";
import {
  encodeOrigin,
  fillerOf,
  isOfRecovery,
  nameClaims,
  RECOVERED_ANNOTATION,
  TEST_LABEL,
} from "./recovery-names.ts";
import { encodeTestInstance, judgeTest, planTestReport } from "./recovery-test.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { parseNotes } from "../../../cluster/core/objects/guest-notes.ts";
import { newGuestName } from "../../../cluster/core/objects/vm-identity.ts";
import { CONSENT_ANNOTATION, describeMissingConsent, hasConsent } from "./recovery-consent.ts";

type RecoveryRequest = NonNullable<ProtectedVmSpec["recoverFrom"]>;
type Trouble = { readonly reason: StalledReason; readonly message: string };

export type RecoveryPlan = {
  readonly actions: readonly Action[];
  readonly findings: {
    readonly recovery: RecoveryStatus | undefined;
    readonly ready?: Verdict<ReadyReason>;
    readonly stalled?: Trouble;
    readonly waitsFor?: string;
    readonly deleting?: string;
    readonly settlesInMs?: number;
  };
  readonly events: readonly PlannedEvent[];
};

/** How long an answer of the vault is used. The vault is asked again when nothing comes of the last answer. */
const ANSWER_MS = 25_000;
const SOON_MS = 100;
const PIN_AGAIN_MS = 60_000;
const NODES_MAX = 100;

type Subject = {
  readonly observed: Observed;
  readonly identity: GuestIdentity;
  readonly request: RecoveryRequest;
  readonly facts: RecoveryFacts;
};

/** Undefined if the guest has no `recoverFrom`, or its recovery is complete. */
export function planRecovery(observed: Observed, identity: GuestIdentity): RecoveryPlan | undefined {
  const { protectedVm, recovery: facts, previous } = observed;
  const { recoverFrom: request } = protectedVm.spec;
  if (request === undefined || facts === undefined || isRecovered(observed, identity)) {
    return undefined;
  }
  const subject = { observed, identity, request, facts };
  const known = previous?.recovery;
  if (protectedVm.metadata.deletionTimestamp !== undefined) {
    return planEnd(subject, known);
  }
  if (known !== undefined && !isSameRequest(known, request)) {
    const rest = planClearing(subject, known);
    return rest === undefined
      ? planChoice(subject)
      : { actions: rest.actions, findings: { recovery: known, waitsFor: rest.says }, events: [] };
  }
  return known === undefined ? planChoice(subject) : planVolumes(subject, known);
}

/** Its VirtualMachine was made, and is protected like any other. */
function isRecovered({ protectedVm, previous, virtualMachine }: Observed, { uid, guest }: GuestIdentity): boolean {
  const isRestored = guest !== newGuestName(protectedVm.metadata);
  const isMade =
    isRestored || virtualMachine?.metadata.annotations?.[RECOVERED_ANNOTATION]?.endsWith(` for ${uid}`) === true;
  return protectedVm.spec.recoverFrom?.use === "Takeover" && (isMade || previous?.recovery?.completedAt !== undefined);
}

/** What the status says of a recovery that is over; undefined where there was none. */
export function keepRecovery({ protectedVm, previous, pair, nowMs }: Observed): RecoveryStatus | undefined {
  const known =
    protectedVm.spec.recoverFrom === undefined
      ? undefined
      : (previous?.recovery ?? (pair && parseNotes(pair)?.recovered));
  const completedAt = encodeTime(nowMs);
  return known?.use === "Takeover" && known.completedAt === undefined
    ? { ...known, completedAt, disks: known.disks.map((disk) => ({ ...disk, filledBytes: disk.bytes })) }
    : known;
}

const encodeRequest = ({ use, guest, uid = "", at, reason = "", source = "Lost" }: RecoveryRequest): string =>
  [use, guest, uid, at, reason, ...(source === "Lost" ? [] : [source])].join(" ");

/** Adding the uid of the VM that was chosen anyway does not restart a recovery. */
const isSameRequest = (known: RecoveryStatus, request: RecoveryRequest): boolean =>
  known.request === encodeRequest(request) ||
  (known.uid === request.uid && known.request === encodeRequest({ ...request, uid: undefined }));

const isMove = ({ use, source }: RecoveryRequest): boolean => use === "Takeover" && source === "Running";

function stall(reason: StalledReason, message: string, actions: readonly Action[] = []): RecoveryPlan {
  return { actions, findings: { recovery: undefined, stalled: { reason, message } }, events: [] };
}

function planChoice(subject: Subject): RecoveryPlan {
  const { observed, request, facts } = subject;
  const { answer, site } = facts;
  const ask = askVault(request);
  if (site === undefined) {
    const says =
      "this installation has no vault to recover from: install one (vault.enabled), or name one (vault.endpoint)";
    return stall("VaultUnreachable", says);
  }
  if (answer === undefined || isForEarlierRequest(answer, request)) {
    return waitFor("the vault to say which recovery points there are", ask);
  }
  const isOld = elapsedSince(answer.atMs, observed.nowMs) >= ANSWER_MS;
  const choice = judgeAnswer(subject, answer);
  if (choice.tag === "stalled") {
    return stall(choice.reason, choice.message, isOld ? [ask] : []);
  }
  return isOld
    ? waitFor("the vault to say which recovery points there are by now", ask)
    : planPoint(subject, answer, choice);
}

const askVault = ({ guest, uid }: RecoveryRequest): Action => ({
  tag: "recover",
  step: { tag: "askVault", guest, uid },
});

/** Such an answer may lack newer points, or other VMs of the same name. */
const isForEarlierRequest = (answer: VaultAnswer, { uid }: RecoveryRequest): boolean =>
  answer.tag === "listed" &&
  (answer.point !== undefined || ![undefined, uid, answer.started?.uid].includes(answer.uid));

const waitFor = (waitsFor: string, action: Action): RecoveryPlan => ({
  actions: [action],
  findings: { recovery: undefined, waitsFor, settlesInMs: SOON_MS },
  events: [],
});

type Found = { readonly kept: KeptGuest; readonly point: PointSummary };
type Judged = (Found & { readonly tag: "found" }) | (Trouble & { readonly tag: "stalled" });

function judgeAnswer({ observed, identity, request }: Subject, answer: VaultAnswer): Judged {
  if (answer.tag === "failed") {
    return { tag: "stalled", reason: "VaultUnreachable", message: answer.message };
  }
  if (!hasConsent(answer.sources, request.guest)) {
    return { tag: "stalled", ...refuseWithoutConsent(request, identity) };
  }
  const allowed = answer.guests.filter(({ site }) => hasConsent(answer.sources, request.guest, site));
  const guest = chooseGuest(allowed, request);
  if (guest.tag === "missing") {
    const hint = allowed.length === 0 ? `, and ${CONSENT_ANNOTATION} of this Namespace must include that site` : "";
    return { tag: "stalled", reason: "PointNotFound", message: guest.message + hint };
  }
  const point = choosePoint(guest.value, request.at);
  if (point.tag === "missing") {
    return { tag: "stalled", reason: "PointNotFound", message: point.message };
  }
  const refusal = findObstacleHere(observed, identity);
  return refusal === undefined
    ? { tag: "found", kept: viewAtPoint(guest.value, point.value.number), point: point.value }
    : { tag: "stalled", ...refusal };
}

/** For a takeover the vault has to be told first. */
function planPoint({ observed, identity, request }: Subject, answer: VaultAnswer, found: Found): RecoveryPlan {
  const { uid } = found.kept.guest;
  const started = answer.tag === "listed" && answer.started?.uid === uid ? answer.started : undefined;
  const isTakeover = request.use === "Takeover" && !isMove(request);
  if (isTakeover && started === undefined) {
    return waitFor(
      `the vault to know that ${request.guest} runs here from now on`,
      supersede(request, uid, found.kept.site),
    );
  }
  const generation = isTakeover ? started?.generation : undefined;
  const recovery = encodeChoice(identity, request, { ...found, generation });
  const message = `${request.guest} comes back from recovery point ${recovery.point} of ${recovery.at}${describeNewerDamage(found.kept, found.point)}`;
  return {
    actions: isMove(request) ? [] : planForgetAsker(observed),
    findings: { recovery, waitsFor: "its volumes", settlesInMs: SOON_MS },
    events: [{ type: "Normal", reason: "Recovering", message }],
  };
}

function supersede(request: RecoveryRequest, uid: string, site: string): Action {
  const { guest, reason = "" } = request;
  return { tag: "recover", step: { tag: "supersedeSource", guest, site, uid, reason, isPlanned: isMove(request) } };
}

/** Removes the requester's name once the vault has it. Otherwise another person could not restore the object from a backup. */
const planForgetAsker = ({ protectedVm }: Observed): readonly Action[] =>
  protectedVm.metadata.annotations?.[RECOVERY_ASKED_BY_ANNOTATION] === undefined
    ? []
    : [{ tag: "clearRequest", annotation: RECOVERY_ASKED_BY_ANNOTATION }];

const refuseWithoutConsent = ({ guest }: RecoveryRequest, { namespace }: GuestIdentity): Trouble => ({
  reason: "RecoveryNotAllowed",
  message: describeMissingConsent(guest, namespace),
});

/** Finds obstacles before the guest is stopped at its former site. */
function findObstacleHere(observed: Observed, name: ObjectName): Trouble | undefined {
  const taken = observed.virtualMachine ?? observed.findVmi(name);
  if (taken !== undefined) {
    return sayTaken(taken);
  }
  return listHostnames(observed).length === 0 ? { reason: "NodesMissing", message: NO_NODE } : undefined;
}

const NO_NODE =
  "no node that spec.placement allows is ready and runs an agent, so the volumes cannot be filled: make one ready, or allow others";

const sayTaken = ({ kind, metadata: { namespace = "", name } }: Pick<ClusterObject, "kind" | "metadata">): Trouble => ({
  reason: "RecoveryFailed",
  message: `there is a ${kind} ${namespace}/${name} already, which may have newer data: protect it with virtualMachineRef, or recover the guest with a ProtectedVM of another name`,
});

type Chosen = Found & { readonly generation: number | undefined };

function encodeChoice(
  identity: GuestIdentity,
  request: RecoveryRequest,
  { kept, point, generation }: Chosen,
): RecoveryStatus {
  const claims = nameClaims(
    identity,
    kept.disks.map(({ id }) => id),
  );
  return {
    request: encodeRequest(request),
    use: request.use,
    guest: kept.guest.name,
    uid: kept.guest.uid,
    site: kept.site,
    point: point.number,
    at: point.at,
    ...(generation === undefined ? {} : { generation }),
    disks: kept.disks.map(({ id, bytes }, index) => ({ name: id, claim: claims[index] ?? "", bytes, filledBytes: 0 })),
  };
}

function planVolumes(subject: Subject, known: RecoveryStatus): RecoveryPlan {
  const { observed, identity, facts, request } = subject;
  const { site } = facts;
  const hostnames = listHostnames(observed);
  if (site === undefined || hostnames.length === 0) {
    const [reason, message] =
      site === undefined
        ? (["VaultUnreachable", "this installation has no vault any more: install it with vault.enabled"] as const)
        : (["NodesMissing", NO_NODE] as const);
    return { ...stall(reason, message), findings: { recovery: known, stalled: { reason, message } } };
  }
  const origin = encodeOrigin(identity, known);
  const { uid, point, copiedPoint } = known;
  const isAhead = isMove(request) && known.generation === undefined;
  const isOurs = request.use === "Test";
  const wish = { identity, site, uid, point, origin, hostnames, isOurs, isAhead, copiedPoint };
  const fillings = known.disks.map((disk, index) => planFilling(observed, { ...wish, disk, index }));
  const disks = known.disks.map((disk, index) => ({ ...disk, filledBytes: fillings[index]?.filledBytes ?? 0 }));
  const recovery = { ...known, disks };
  const actions = fillings.flatMap((filling) => filling.actions);
  const pending = sayPending(fillings);
  if (pending !== undefined) {
    return { actions: [...planPin(subject, known), ...actions], findings: { recovery, ...pending }, events: [] };
  }
  if (isAhead) {
    return planLastPoint(subject, recovery);
  }
  const machine = planMachine(subject, recovery, origin);
  return { ...machine, actions: [...machine.actions, ...actions] };
}

/**
 * While its source sends, the vault merges most points within minutes, and a pod may need longer even to start. After a move the
 * point that was filled ahead is pinned, for the rest is what differs from that one.
 */
function planPin(
  { observed, facts: { pinned } }: Subject,
  { uid, point: own, copiedPoint }: RecoveryStatus,
): readonly Action[] {
  const point = copiedPoint ?? own;
  const isPinned = pinned?.point === point && elapsedSince(pinned.atMs, observed.nowMs) < PIN_AGAIN_MS;
  return isPinned ? [] : [{ tag: "recover", step: { tag: "pinPoint", uid, point } }];
}

/** The volumes have a point of a guest that still runs at its site: now it stands still there, and the rest follows. */
function planLastPoint(subject: Subject, recovery: RecoveryStatus): RecoveryPlan {
  const { observed, request, facts } = subject;
  const { answer } = facts;
  const { uid } = recovery;
  const stalled = findMoveObstacle(subject, recovery);
  if (stalled !== undefined) {
    return { actions: [], findings: { recovery, stalled }, events: [] };
  }
  const last = answer === undefined ? undefined : findLastPoint(answer, uid);
  if (last === undefined) {
    const waitsFor = `${recovery.site} to stop ${recovery.guest} and to send its last point`;
    return {
      actions: [supersede(request, uid, recovery.site)],
      findings: { recovery, waitsFor, settlesInMs: SOON_MS },
      events: [],
    };
  }
  const { disks: lastDisks, ...point } = last;
  const isSame =
    JSON.stringify(lastDisks.map(({ id, bytes }) => [id, bytes])) ===
    JSON.stringify(recovery.disks.map(({ name, bytes }) => [name, bytes]));
  if (!isSame) {
    // What was filled for another request is removed, and the newest point is chosen.
    const outdated = { ...recovery, request: "disks that the guest had before" };
    const waitsFor = "volumes for the disks that the guest has by now";
    return { actions: [], findings: { recovery: outdated, waitsFor, settlesInMs: SOON_MS }, events: [] };
  }
  const disks = recovery.disks.map((disk) => ({ ...disk, filledBytes: 0 }));
  const moved = { ...recovery, copiedPoint: recovery.point, ...point, disks };
  const waitsFor = "what the guest has written since its volumes were filled";
  return {
    actions: planForgetAsker(observed),
    findings: { recovery: moved, waitsFor, settlesInMs: SOON_MS },
    events: [],
  };
}

/** Undefined also when it is time to try again. */
function findMoveObstacle(
  { observed, identity, request, facts: { answer } }: Subject,
  { site }: RecoveryStatus,
): Trouble | undefined {
  if (answer === undefined || elapsedSince(answer.atMs, observed.nowMs) >= ANSWER_MS) {
    return undefined;
  }
  if (answer.tag === "failed") {
    return { reason: "VaultUnreachable", message: answer.message };
  }
  return hasConsent(answer.sources, request.guest, site) ? undefined : refuseWithoutConsent(request, identity);
}

/** Undefined while the vault has not agreed that the guest runs here. */
function findLastPoint(
  answer: VaultAnswer,
  uid: string,
): (Pick<RecoveryStatus, "point" | "at" | "generation"> & Pick<KeptGuest, "disks">) | undefined {
  if (answer.tag === "failed" || answer.started?.uid !== uid) {
    return undefined;
  }
  const { points: [last] = [], disks = [] } = answer.guests.find(({ guest }) => guest.uid === uid) ?? {};
  return last && { point: last.number, at: last.at, generation: answer.started.generation, disks };
}

function sayPending(fillings: readonly Filling[]): Pick<RecoveryPlan["findings"], "stalled" | "waitsFor"> | undefined {
  const trouble = fillings.find((filling) => filling.trouble !== undefined)?.trouble;
  const waitsFor = fillings.find((filling) => filling.waitsFor !== undefined)?.waitsFor;
  if (trouble !== undefined) {
    return { stalled: { reason: "RecoveryFailed", message: trouble } };
  }
  return waitsFor === undefined ? undefined : { waitsFor };
}

/** The nodes that could run a side of the guest. A local volume stays on the node where it is filled. */
function listHostnames(observed: Observed): readonly string[] {
  const rule = ruleOf(observed);
  const { nodes, agents } = observed;
  const isMeant = (node: Observed["nodes"][number]): boolean => {
    switch (rule.tag) {
      case "nodes":
        return rule.names.includes(node.metadata.name);
      case "labels":
        return hasLabels(node, rule.nodeSelector);
      case "sites":
        return rule.sites.some(({ nodeSelector }) => hasLabels(node, nodeSelector));
      case "unknown":
        return false;
    }
  };
  const isFit = ({ metadata }: ClusterObject): boolean =>
    readNodeState(metadata.name, nodes, agents).obstacle === undefined &&
    findProbeObstacle(metadata.name, agents) === undefined;
  const fit = nodes.filter((node) => isMeant(node) && isFit(node));
  const rank = ({ metadata }: ClusterObject): number => (rule.tag === "nodes" ? rule.names.indexOf(metadata.name) : 0);
  return fit
    .toSorted((one, other) => rank(one) - rank(other))
    .slice(0, NODES_MAX)
    .map(({ metadata }) => metadata.labels?.["kubernetes.io/hostname"] ?? metadata.name);
}

function planMachine(subject: Subject, recovery: RecoveryStatus, origin: string): RecoveryPlan {
  const { observed, identity, request, facts } = subject;
  const answer = findAnswerForPoint(facts, recovery);
  const kept =
    answer?.tag === "listed"
      ? answer.guests.find(({ guest, points }) => guest.uid === recovery.uid && points.length > 0)
      : undefined;
  if (recovery.test !== undefined) {
    return planJudged(subject, recovery, recovery.test);
  }
  if (kept === undefined) {
    return askForMachine(subject, recovery);
  }
  const claims = new Map(recovery.disks.map(({ name, claim }) => [name, claim]));
  const machine = buildMachine({ kept: viewAtPoint(kept, recovery.point), claims, template: facts.template });
  if (request.use === "Test") {
    const hadAgent = kept.points.some(({ kind }) => kind === "Application");
    return planTest(subject, recovery, { machine, origin, hadAgent });
  }
  if (observed.virtualMachine !== undefined) {
    return { actions: [], findings: { recovery, stalled: sayTaken(observed.virtualMachine) }, events: [] };
  }
  const object = encodeMachine(identity, machine, origin);
  const waitsFor = `VirtualMachine ${identity.name}`;
  // There may have been a test before.
  const tidy: Action = { tag: "recover", step: { tag: "removeIsolation", name: policyOf(identity) } };
  return {
    actions: [tidy, { tag: "createObject", object }],
    findings: { recovery, waitsFor, settlesInMs: SOON_MS },
    events: [{ type: "Normal", reason: "Recovered", message: sayRecovered(recovery, machine, observed.nowMs) }],
  };
}

function sayRecovered({ point, at, site }: RecoveryStatus, { leftOut }: MadeMachine, nowMs: number): string {
  const minutes = Math.max(0, Math.round((nowMs - Date.parse(at)) / 60_000));
  const without = leftOut.length === 0 ? "" : `; not taken over from ${site}: ${leftOut.join(", ")}`;
  return `the guest is made from point ${point}, which is ${minutes} min old${without}`;
}

/** Any other answer has the manifest of the newest point, which an intruder may have sent. */
const findAnswerForPoint = ({ answer }: RecoveryFacts, { uid, point }: RecoveryStatus): VaultAnswer | undefined =>
  answer?.tag === "listed" && (answer.uid !== uid || answer.point !== point) ? undefined : answer;

function askForMachine({ observed, facts }: Subject, recovery: RecoveryStatus): RecoveryPlan {
  const { guest, uid, point } = recovery;
  const answer = findAnswerForPoint(facts, recovery);
  const isFresh = answer !== undefined && elapsedSince(answer.atMs, observed.nowMs) < ANSWER_MS;
  const actions: readonly Action[] = isFresh ? [] : [{ tag: "recover", step: { tag: "askVault", guest, uid, point } }];
  if (answer === undefined) {
    const waitsFor = "the vault to describe the machine";
    return { actions, findings: { recovery, waitsFor, settlesInMs: SOON_MS }, events: [] };
  }
  const stalled: Trouble =
    answer.tag === "failed"
      ? { reason: "VaultUnreachable", message: answer.message }
      : {
          reason: "PointNotFound",
          message: `the vault has no point ${point} of ${guest} with the uid ${uid} any more`,
        };
  return { actions, findings: { recovery, stalled }, events: [] };
}

/** It is started by whoever protects it. */
function encodeMachine({ namespace, name }: GuestIdentity, machine: MadeMachine, origin: string): ClusterObject {
  const { labels, spec } = machine;
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { namespace, name, annotations: { [RECOVERED_ANNOTATION]: origin } },
    spec: { runStrategy: "Halted", template: { metadata: { labels }, spec } },
  };
}

type Tested = { readonly machine: MadeMachine; readonly origin: string; readonly hadAgent: boolean };

const policyOf = ({ namespace, guest }: GuestIdentity): ObjectName => ({ namespace, name: `recovery-test-${guest}` });

function planTest(subject: Subject, recovery: RecoveryStatus, tested: Tested): RecoveryPlan {
  const { observed, identity, facts } = subject;
  const { isolation } = facts;
  const { namespace, name, guest } = identity;
  const vmi = observed.findVmi({ namespace, name });
  if (vmi !== undefined && !isOfRecovery(vmi, tested.origin)) {
    return { actions: [], findings: { recovery, stalled: sayTaken(vmi) }, events: [] };
  }
  if (vmi !== undefined) {
    const judged = judgeTest(vmi, { spec: tested.machine.spec, hadAgent: tested.hadAgent }, observed.nowMs);
    const waitsFor = `the guest to boot (${vmi.status?.phase ?? "Pending"})`;
    return judged === undefined
      ? { actions: [], findings: { recovery, waitsFor }, events: [] }
      : planJudged(subject, { ...recovery, test: judged }, judged);
  }
  if (isolation?.tag === "open") {
    const message =
      `NetworkPolicy ${namespace}/${isolation.policy} would let the guest of the test into the network: take pods with the label ` +
      `${TEST_LABEL} out of it, or test in another namespace`;
    const step = { tag: "isolate", name: policyOf(identity), label: guest } as const;
    return {
      actions: [{ tag: "recover", step }],
      findings: { recovery, stalled: { reason: "RecoveryFailed", message } },
      events: [],
    };
  }
  const actions: readonly Action[] =
    isolation === undefined
      ? [{ tag: "recover", step: { tag: "isolate", name: policyOf(identity), label: guest } }]
      : [{ tag: "createObject", object: encodeTestInstance(identity, tested.machine, tested.origin) }];
  return { actions, findings: { recovery, waitsFor: "the guest of the test", settlesInMs: SOON_MS }, events: [] };
}

type TestResult = NonNullable<RecoveryStatus["test"]>;

const READY_OF = {
  Passed: { status: "True", reason: "TestPassed" },
  Unproven: { status: "Unknown", reason: "TestUnproven" },
  Failed: { status: "False", reason: "TestFailed" },
} as const;

function planJudged({ observed, facts }: Subject, recovery: RecoveryStatus, test: TestResult): RecoveryPlan {
  const says = `point ${recovery.point} of ${recovery.at}: ${test.message}`;
  const actions = planTestReport(recovery, test, { toldTest: facts.toldTest, nowMs: observed.nowMs });
  return { actions, findings: { recovery, ready: { ...READY_OF[test.result], message: says } }, events: [] };
}

type Clearing = { readonly actions: readonly Action[]; readonly says: string };

/**
 * What was made so far goes, one after the other; undefined when nothing is left. The network stays closed until the guest of a
 * test has ended.
 */
function planClearing({ observed, identity }: Subject, known: RecoveryStatus): Clearing | undefined {
  const { namespace, name } = identity;
  const origin = encodeOrigin(identity, known);
  const vmi = observed.findVmi({ namespace, name });
  if (vmi !== undefined && isOfRecovery(vmi, origin)) {
    const actions = isGoing(vmi) ? [] : [deleteInstance(vmi, "its test is over")];
    return { actions, says: `the end of VirtualMachineInstance ${name}` };
  }
  const own = known.disks.flatMap((disk) => {
    const filler = fillerOf(identity, observed.settings.namespace, disk);
    const pod = observed.launchers.some(({ metadata }) => metadata.name === filler.name);
    const source = observed.findClaim(filler);
    const claim = observed.findClaim({ namespace, name: disk.claim });
    const isLeft = pod || source !== undefined;
    const rest = isLeft ? planFillerRemoval(filler, pod, source) : removeClaim(claim, origin);
    return isLeft || isOfRecovery(claim, origin) ? [{ rest, claim: disk.claim }] : [];
  });
  const [first] = own;
  if (first !== undefined) {
    return { actions: own.flatMap(({ rest }) => rest), says: `the end of PersistentVolumeClaim ${first.claim}` };
  }
  return undefined;
}

function removeClaim(claim: ClusterObject | undefined, origin: string): readonly Action[] {
  if (claim === undefined || isGoing(claim) || !isOfRecovery(claim, origin)) {
    return [];
  }
  const { namespace = "", name, uid } = claim.metadata;
  const why = "its recovery was given up";
  return [{ tag: "deleteObject", kind: "PersistentVolumeClaim", name: { namespace, name }, uid, why }];
}

function planEnd(subject: Subject, known: RecoveryStatus | undefined): RecoveryPlan {
  const rest = known === undefined ? undefined : planClearing(subject, known);
  const { observed, identity } = subject;
  const pods = (known?.disks ?? []).map((disk) => fillerOf(identity, observed.settings.namespace, disk).name);
  const finish: readonly Action[] = [
    // The operator's copies of pods may not be whole yet.
    ...pods.map((name): Action => ({ tag: "recover", step: { tag: "removePod", name } })),
    { tag: "recover", step: { tag: "removeIsolation", name: policyOf(identity) } },
    { tag: "removeFinalizer" },
  ];
  const deleting = rest === undefined ? "the last traces are removed" : `waiting for ${rest.says}`;
  return { actions: rest?.actions ?? finish, findings: { recovery: known, deleting }, events: [] };
}
