/**
 * Plans the recovery of a guest from a recovery point (spec.recoverFrom):
 *
 *   start --vault has it--> chosen --volumes filled--> VirtualMachine: from here on an ordinary adopted VM
 *                              |
 *                              +--volumes filled--> test VMI --> evaluated; deleted with the ProtectedVM
 *
 * The choice is written to the status before anything is created, so a restarted operator continues with the
 * same point. For a takeover the vault is notified first, so that the source site pauses the guest when it reconnects.
 *
 * A guest that still runs there (`source: Running`) runs until its volumes are filled. Then the vault is notified. It replies
 * with the guest's last point, and the volumes are updated to it incrementally.
 */
import { type StalledReason } from "../../../api/conditions.ts";
import { type RecoveryStatus } from "../../../api/protected-vm.ts";
import { RECOVERY_ASKED_BY_ANNOTATION } from "../../../api/recover-from.ts";
import { viewAtPoint } from "../wire/point-view.ts";
import { type PointSummary, type KeptGuest } from "../../../replication/core/journal/recovery-order.ts";
import { type ClusterObject, type ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";
import { readNodeState } from "../../../cluster/core/objects/node-fitness.ts";
import { findProbeObstacle } from "../../../cluster/core/objects/node-reports.ts";
import { hasLabels } from "../../../cluster/core/objects/placement-rule.ts";
import { type Action, type Observed } from "../../../cluster/core/guest/plan-types.ts";
import { type VaultAnswer } from "../../../cluster/core/guest/recovery-facts.ts";
import { type GuestIdentity } from "../../../cluster/core/guest/twin-template.ts";
import { ruleOf } from "../../../cluster/core/pair/placement-input.ts";
import { type Filling, planFilling } from "./fill-volume.ts";
import { chooseGuest, choosePoint, describeNewerDamage } from "./point-choice.ts";
import { encodeOrigin, nameClaims, RECOVERED_ANNOTATION } from "./recovery-names.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { parseNotes } from "../../../cluster/core/objects/guest-notes.ts";
import { newGuestName } from "../../../cluster/core/objects/vm-identity.ts";
import { CONSENT_ANNOTATION, describeMissingConsent, hasConsent } from "./recovery-consent.ts";
import {
  VAULT_RESPONSE_TTL_MS,
  type RecoveryPlan,
  type RecoverFromSpec,
  describeNameConflict,
  RECOVERY_REQUEUE_MS,
  type RecoveryContext,
  type RecoveryStall,
} from "./recovery-context.ts";
import { planRecoveredVm } from "./plan-recovered-vm.ts";
import { planRecoveryCleanup, planRecoveryDeletion } from "./plan-recovery-cleanup.ts";

const PIN_AGAIN_MS = 60_000;
const NODES_MAX = 100;

/** Undefined if the guest has no `recoverFrom`, or its recovery is complete. */
export function planRecovery(observed: Observed, identity: GuestIdentity): RecoveryPlan | undefined {
  const { protectedVm, recovery: facts, previous } = observed;
  const { recoverFrom: request } = protectedVm.spec;
  if (request === undefined || facts === undefined || isRecovered(observed, identity)) {
    return undefined;
  }
  const context = { observed, identity, request, facts };
  const known = previous?.recovery;
  if (protectedVm.metadata.deletionTimestamp !== undefined) {
    return planRecoveryDeletion(context, known);
  }
  if (known !== undefined && !isSameRequest(known, request)) {
    const rest = planRecoveryCleanup(context, known);
    return rest === undefined
      ? planChoice(context)
      : { actions: rest.actions, findings: { recovery: known, waitsFor: rest.says }, events: [] };
  }
  return known === undefined ? planChoice(context) : planVolumes(context, known);
}

/** Whether its VirtualMachine has been created. */
function isRecovered({ protectedVm, previous, virtualMachine }: Observed, { uid, guest }: GuestIdentity): boolean {
  const isRestored = guest !== newGuestName(protectedVm.metadata);
  const isMade =
    isRestored || virtualMachine?.metadata.annotations?.[RECOVERED_ANNOTATION]?.endsWith(` for ${uid}`) === true;
  return protectedVm.spec.recoverFrom?.use === "Takeover" && (isMade || previous?.recovery?.completedAt !== undefined);
}

/** The status of a completed recovery; undefined if there was none. */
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

const encodeRequest = ({ use, guest, uid = "", at, reason = "", source = "Lost" }: RecoverFromSpec): string =>
  [use, guest, uid, at, reason, ...(source === "Lost" ? [] : [source])].join(" ");

/** Adding the uid of the VM that was chosen anyway does not restart a recovery. */
const isSameRequest = (known: RecoveryStatus, request: RecoverFromSpec): boolean =>
  known.request === encodeRequest(request) ||
  (known.uid === request.uid && known.request === encodeRequest({ ...request, uid: undefined }));

const isMove = ({ use, source }: RecoverFromSpec): boolean => use === "Takeover" && source === "Running";

function stall(reason: StalledReason, message: string, actions: readonly Action[] = []): RecoveryPlan {
  return { actions, findings: { recovery: undefined, stalled: { reason, message } }, events: [] };
}

function planChoice(context: RecoveryContext): RecoveryPlan {
  const { observed, request, facts } = context;
  const { answer, site } = facts;
  const ask = askVault(request);
  if (site === undefined) {
    const says =
      "this installation has no vault to recover from: install one (vault.enabled), or name one (vault.endpoint)";
    return stall("VaultUnreachable", says);
  }
  if (answer === undefined || isForEarlierRequest(answer, request)) {
    return waitFor("the vault to list its recovery points", ask);
  }
  const isOld = elapsedSince(answer.atMs, observed.nowMs) >= VAULT_RESPONSE_TTL_MS;
  const choice = judgeAnswer(context, answer);
  if (choice.tag === "stalled") {
    return stall(choice.reason, choice.message, isOld ? [ask] : []);
  }
  return isOld ? waitFor("the vault to list its current recovery points", ask) : planPoint(context, answer, choice);
}

const askVault = ({ guest, uid }: RecoverFromSpec): Action => ({
  tag: "recover",
  step: { tag: "askVault", guest, uid },
});

/** Such a response may omit newer points, or other VMs of the same name. */
const isForEarlierRequest = (answer: VaultAnswer, { uid }: RecoverFromSpec): boolean =>
  answer.tag === "listed" &&
  (answer.point !== undefined || ![undefined, uid, answer.started?.uid].includes(answer.uid));

const waitFor = (waitsFor: string, action: Action): RecoveryPlan => ({
  actions: [action],
  findings: { recovery: undefined, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS },
  events: [],
});

type Found = { readonly kept: KeptGuest; readonly point: PointSummary };
type Judged = (Found & { readonly tag: "found" }) | (RecoveryStall & { readonly tag: "stalled" });

function judgeAnswer({ observed, identity, request }: RecoveryContext, answer: VaultAnswer): Judged {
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

/** For a takeover the vault must be notified first. */
function planPoint({ observed, identity, request }: RecoveryContext, answer: VaultAnswer, found: Found): RecoveryPlan {
  const { uid } = found.kept.guest;
  const started = answer.tag === "listed" && answer.started?.uid === uid ? answer.started : undefined;
  const isTakeover = request.use === "Takeover" && !isMove(request);
  if (isTakeover && started === undefined) {
    return waitFor(
      `the vault to record that ${request.guest} runs here from now on`,
      supersede(request, uid, found.kept.site),
    );
  }
  const generation = isTakeover ? started?.generation : undefined;
  const recovery = encodeChoice(identity, request, { ...found, generation });
  const message = `${request.guest} is being restored from recovery point ${recovery.point} of ${recovery.at}${describeNewerDamage(found.kept, found.point)}`;
  return {
    actions: isMove(request) ? [] : planForgetAsker(observed),
    findings: { recovery, waitsFor: "its volumes", settlesInMs: RECOVERY_REQUEUE_MS },
    events: [{ type: "Normal", reason: "Recovering", message }],
  };
}

function supersede(request: RecoverFromSpec, uid: string, site: string): Action {
  const { guest, reason = "" } = request;
  return { tag: "recover", step: { tag: "supersedeSource", guest, site, uid, reason, isPlanned: isMove(request) } };
}

/** Removes the requester's name once the vault has it. Otherwise another person could not restore the object from a backup. */
const planForgetAsker = ({ protectedVm }: Observed): readonly Action[] =>
  protectedVm.metadata.annotations?.[RECOVERY_ASKED_BY_ANNOTATION] === undefined
    ? []
    : [{ tag: "clearRequest", annotation: RECOVERY_ASKED_BY_ANNOTATION }];

const refuseWithoutConsent = ({ guest }: RecoverFromSpec, { namespace }: GuestIdentity): RecoveryStall => ({
  reason: "RecoveryNotAllowed",
  message: describeMissingConsent(guest, namespace),
});

/** Finds blockers before the guest is stopped at its former site. */
function findObstacleHere(observed: Observed, name: ObjectName): RecoveryStall | undefined {
  const taken = observed.virtualMachine ?? observed.findVmi(name);
  if (taken !== undefined) {
    return describeNameConflict(taken);
  }
  return listHostnames(observed).length === 0 ? { reason: "NodesMissing", message: NO_NODE } : undefined;
}

const NO_NODE =
  "no node that spec.placement allows is ready and runs an agent, so the volumes cannot be filled: make one ready, or allow others";

type Chosen = Found & { readonly generation: number | undefined };

function encodeChoice(
  identity: GuestIdentity,
  request: RecoverFromSpec,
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

function planVolumes(context: RecoveryContext, known: RecoveryStatus): RecoveryPlan {
  const { observed, identity, facts, request } = context;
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
    return { actions: [...planPin(context, known), ...actions], findings: { recovery, ...pending }, events: [] };
  }
  if (isAhead) {
    return planLastPoint(context, recovery);
  }
  const machine = planRecoveredVm(context, recovery, origin);
  return { ...machine, actions: [...machine.actions, ...actions] };
}

/**
 * While the source is sending, the vault merges most points within minutes, and a pod may take longer just to start.
 * After a move the pre-copied point is pinned, because it is the base of the remaining changes.
 */
function planPin(
  { observed, facts: { pinned } }: RecoveryContext,
  { uid, point: own, copiedPoint }: RecoveryStatus,
): readonly Action[] {
  const point = copiedPoint ?? own;
  const isPinned = pinned?.point === point && elapsedSince(pinned.atMs, observed.nowMs) < PIN_AGAIN_MS;
  return isPinned ? [] : [{ tag: "recover", step: { tag: "pinPoint", uid, point } }];
}

/**
 * Final stage of a planned move: after the pre-copy, pauses the guest at its source site and fetches the remaining changes.
 */
function planLastPoint(context: RecoveryContext, recovery: RecoveryStatus): RecoveryPlan {
  const { observed, request, facts } = context;
  const { answer } = facts;
  const { uid } = recovery;
  const stalled = findMoveObstacle(context, recovery);
  if (stalled !== undefined) {
    return { actions: [], findings: { recovery, stalled }, events: [] };
  }
  const last = answer === undefined ? undefined : findLastPoint(answer, uid);
  if (last === undefined) {
    const waitsFor = `${recovery.site} to stop ${recovery.guest} and to send its last point`;
    return {
      actions: [supersede(request, uid, recovery.site)],
      findings: { recovery, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS },
      events: [],
    };
  }
  const { disks: lastDisks, ...point } = last;
  const isSame =
    JSON.stringify(lastDisks.map(({ id, bytes }) => [id, bytes])) ===
    JSON.stringify(recovery.disks.map(({ name, bytes }) => [name, bytes]));
  if (!isSame) {
    // Changing the request makes the planner remove the volumes and choose the newest point.
    const outdated = { ...recovery, request: "disks that the guest had before" };
    const waitsFor = "volumes for the VM's current disks";
    return { actions: [], findings: { recovery: outdated, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS }, events: [] };
  }
  const disks = recovery.disks.map((disk) => ({ ...disk, filledBytes: 0 }));
  const moved = { ...recovery, copiedPoint: recovery.point, ...point, disks };
  const waitsFor = "the VM's writes since its volumes were filled";
  return {
    actions: planForgetAsker(observed),
    findings: { recovery: moved, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS },
    events: [],
  };
}

/** Undefined also when it is time to try again. */
function findMoveObstacle(
  { observed, identity, request, facts: { answer } }: RecoveryContext,
  { site }: RecoveryStatus,
): RecoveryStall | undefined {
  if (answer === undefined || elapsedSince(answer.atMs, observed.nowMs) >= VAULT_RESPONSE_TTL_MS) {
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
