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
import type { StalledReason } from "../../../api/conditions.ts";
import type { RecoveryStatus } from "../../../api/protected-vm.ts";
import { RECOVERY_REQUESTER_ANNOTATION } from "../../../api/recover-from.ts";
import { viewAtPoint } from "../wire/point-view.ts";
import type { PointSummary, StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import type { ClusterObject, ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";
import { hasLabels } from "../../../cluster/core/objects/placement-rule.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { VaultQueryResult } from "../../../cluster/core/guest/recovery-types.ts";
import type { GuestIdentity } from "../../../cluster/core/guest/replica-template.ts";
import { NO_CONSTRAINTS, prepareEligibility } from "../../../cluster/core/pair/placement.ts";
import { encodeSchedulingInput, ruleOf } from "../../../cluster/core/pair/placement-input.ts";
import { type VolumeFillPlan, planVolumeFill, PIN_RENEWAL_MS } from "./fill-volume.ts";
import { chooseGuest, choosePoint, describeNewerDamage } from "./point-choice.ts";
import { encodeOrigin, isRecoveredFromOther, toClaimNames, RECOVERED_ANNOTATION } from "./recovery-names.ts";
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
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";
import { chooseFirmwareUuid } from "./recovered-machine.ts";
import { identifyGuest } from "../../../cluster/core/guest/guest-identity.ts";
import type { Findings } from "../../../cluster/core/operation.ts";

const NODES_MAX = 100;

/** Undefined if the guest has no `recoverFrom`, or its recovery is complete. */
export function planRecovery({ observed }: { readonly observed: Observed }): RecoveryPlan | undefined {
  const identity = identifyGuest(observed);
  const { protectedVm, recovery: observedRecovery, previous } = observed;
  const { recoverFrom: request } = protectedVm.spec;
  if (request === undefined || observedRecovery === undefined || isRecovered(observed, identity)) {
    return undefined;
  }
  const context = { observed, identity, request, observedRecovery };
  const current = previous?.recovery;
  if (protectedVm.metadata.deletionTimestamp !== undefined) {
    return planRecoveryDeletion(context, current);
  }
  if (current !== undefined && !isSameRequest(current, request)) {
    const cleanup = planRecoveryCleanup(context, current);
    return cleanup === undefined
      ? planChoice(context)
      : { actions: cleanup.actions, findings: { recovery: current, waitsFor: cleanup.waitsFor }, events: [] };
  }
  return current === undefined ? planChoice(context) : planVolumes(context, current);
}

/** Whether its VirtualMachine has been created. */
function isRecovered({ protectedVm, previous, virtualMachine }: Observed, { uid, guest }: GuestIdentity): boolean {
  const isRestored = guest !== newGuestName(protectedVm.metadata);
  const isCreated =
    isRestored || virtualMachine?.metadata.annotations?.[RECOVERED_ANNOTATION]?.endsWith(` for ${uid}`) === true;
  return (
    protectedVm.spec.recoverFrom?.use === "Takeover" && (isCreated || previous?.recovery?.completedAt !== undefined)
  );
}

/** The status of a completed recovery; undefined if there was none. */
export function readCompletedRecovery({ protectedVm, previous, pair, nowMs }: Observed): RecoveryStatus | undefined {
  const current =
    protectedVm.spec.recoverFrom === undefined
      ? undefined
      : (previous?.recovery ?? (pair && parseNotes(pair)?.recovered));
  const completedAt = encodeTime(nowMs);
  return current?.use === "Takeover" && current.completedAt === undefined
    ? { ...current, completedAt, disks: current.disks.map((disk) => ({ ...disk, filledBytes: disk.bytes })) }
    : current;
}

const encodeRequest = ({ use, guest, uid = "", at, reason = "", source = "Lost" }: RecoverFromSpec): string =>
  [use, guest, uid, at, reason, ...(source === "Lost" ? [] : [source])].join(" ");

/** Adding the uid of the VM that was chosen anyway does not restart a recovery. */
const isSameRequest = (current: RecoveryStatus, request: RecoverFromSpec): boolean =>
  current.request === encodeRequest(request) ||
  (current.uid === request.uid && current.request === encodeRequest({ ...request, uid: undefined }));

const isMove = ({ use, source }: RecoverFromSpec): boolean => use === "Takeover" && source === "Running";

function stall(reason: StalledReason, message: string, actions: readonly Action[] = []): RecoveryPlan {
  return { actions, findings: { recovery: undefined, stalled: { reason, message } }, events: [] };
}

function planChoice(context: RecoveryContext): RecoveryPlan {
  const { observed, request, observedRecovery } = context;
  const { response, site } = observedRecovery;
  const query = queryVault(request);
  if (site === undefined) {
    const message =
      "this installation has no vault to recover from: install one (vault.enabled), or name one (vault.endpoint)";
    return stall("VaultUnreachable", message);
  }
  if (response === undefined || isForEarlierRequest(response, request)) {
    return waitFor("the vault to list its recovery points", query);
  }
  const isStale = elapsedSince(response.atMs, observed.nowMs) >= VAULT_RESPONSE_TTL_MS;
  const choice = evaluateResponse(context, response);
  if (choice.tag === "stalled") {
    return stall(choice.reason, choice.message, isStale ? [query] : []);
  }
  return isStale
    ? waitFor("the vault to list its current recovery points", query)
    : planPoint(context, response, choice);
}

const queryVault = ({ guest, uid }: RecoverFromSpec): Action => ({
  tag: "recover",
  step: { tag: "askVault", guest, uid },
});

/** Such a response may omit newer points, or other VMs of the same name. */
const isForEarlierRequest = (response: VaultQueryResult, { uid }: RecoverFromSpec): boolean =>
  response.tag === "listed" &&
  (response.point !== undefined || ![undefined, uid, response.started?.uid].includes(response.uid));

const waitFor = (waitsFor: string, action: Action): RecoveryPlan => ({
  actions: [action],
  findings: { recovery: undefined, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS },
  events: [],
});

type Found = { readonly stored: StoredGuest; readonly point: PointSummary };
type Evaluation = (Found & { readonly tag: "found" }) | (RecoveryStall & { readonly tag: "stalled" });

function evaluateResponse({ observed, identity, request }: RecoveryContext, response: VaultQueryResult): Evaluation {
  if (response.tag === "failed") {
    return { tag: "stalled", reason: "VaultUnreachable", message: response.message };
  }
  if (!hasConsent(response.sources, request.guest)) {
    return { tag: "stalled", ...refuseWithoutConsent(request, identity) };
  }
  const allowed = response.guests.filter(({ site }) => hasConsent(response.sources, request.guest, site));
  const guest = chooseGuest(allowed, request);
  if (guest.tag === "missing") {
    const hint = allowed.length === 0 ? `, and ${CONSENT_ANNOTATION} of this Namespace must include that site` : "";
    return { tag: "stalled", reason: "PointNotFound", message: guest.message + hint };
  }
  const point = choosePoint(guest.value, request.at);
  if (point.tag === "missing") {
    return { tag: "stalled", reason: "PointNotFound", message: point.message };
  }
  const refusal = findLocalBlocker(observed, identity);
  return refusal === undefined
    ? { tag: "found", stored: viewAtPoint(guest.value, point.value.number), point: point.value }
    : { tag: "stalled", ...refusal };
}

/** For a takeover the vault must be notified first. */
function planPoint(
  { observed, identity, request }: RecoveryContext,
  response: VaultQueryResult,
  found: Found,
): RecoveryPlan {
  const { uid } = found.stored.guest;
  const started = response.tag === "listed" && response.started?.uid === uid ? response.started : undefined;
  const isTakeover = request.use === "Takeover" && !isMove(request);
  if (isTakeover && started === undefined) {
    return waitFor(
      `the vault to record that ${request.guest} runs here from now on`,
      supersede(request, uid, found.stored.site),
    );
  }
  const generation = isTakeover ? started?.generation : undefined;
  const recovery = encodeChoice(observed, identity, request, { ...found, generation });
  const message = `${request.guest} is being restored from recovery point ${recovery.point} of ${recovery.at}${describeNewerDamage(found.stored, found.point)}`;
  return {
    actions: isMove(request) ? [] : planClearRequester(observed),
    findings: { recovery, waitsFor: "its volumes", settlesInMs: RECOVERY_REQUEUE_MS },
    events: [{ type: "Normal", reason: "Recovering", message }],
  };
}

function supersede(request: RecoverFromSpec, uid: string, site: string): Action {
  const { guest, reason = "" } = request;
  return { tag: "recover", step: { tag: "supersedeSource", guest, site, uid, reason, isPlanned: isMove(request) } };
}

/** Removes the requester's name once the vault has it. Otherwise another person could not restore the object from a backup. */
const planClearRequester = ({ protectedVm }: Observed<"protectedVm">): readonly Action[] =>
  protectedVm.metadata.annotations?.[RECOVERY_REQUESTER_ANNOTATION] === undefined
    ? []
    : [{ tag: "clearRequest", annotation: RECOVERY_REQUESTER_ANNOTATION }];

const refuseWithoutConsent = ({ guest }: RecoverFromSpec, { namespace }: GuestIdentity): RecoveryStall => ({
  reason: "RecoveryNotAllowed",
  message: describeMissingConsent(guest, namespace),
});

/** Finds blockers before the guest is stopped at its former site. */
function findLocalBlocker(observed: Observed, name: ObjectName): RecoveryStall | undefined {
  const existing = observed.virtualMachine ?? observed.findVmi(name);
  if (existing !== undefined) {
    return describeNameConflict(existing);
  }
  return listFillNodes(observed).length === 0 ? { reason: "NodesMissing", message: NO_NODE } : undefined;
}

const NO_NODE =
  "no node that spec.placement allows is ready, has no taints and runs an agent, so the volumes cannot be filled: fix one, or allow others";

type Chosen = Found & { readonly generation: number | undefined };

function encodeChoice(
  observed: Observed<"findClaim">,
  identity: GuestIdentity,
  request: RecoverFromSpec,
  { stored, point, generation }: Chosen,
): RecoveryStatus {
  const firmwareUuid = chooseFirmwareUuid(stored);
  // The firmware image is the last disk, so the others retain their indexes.
  const disks = stored.disks.filter(({ id }) => firmwareUuid !== undefined || !isFirmwareDisk(id));
  const claims = toClaimNames(
    identity,
    disks.map(({ id }) => id),
    (name) => isRecoveredFromOther(observed.findClaim({ namespace: identity.namespace, name }), stored.guest.uid),
  );
  return {
    request: encodeRequest(request),
    use: request.use,
    guest: stored.guest.name,
    uid: stored.guest.uid,
    site: stored.site,
    point: point.number,
    at: point.at,
    ...omitUndefined({ generation, firmwareUuid }),
    disks: disks.map(({ id, bytes }, index) => ({
      name: id,
      claim: claims[index] ?? "",
      bytes,
      filledBytes: 0,
    })),
  };
}

function planVolumes(context: RecoveryContext, current: RecoveryStatus): RecoveryPlan {
  const { observed, identity, observedRecovery, request } = context;
  const { site } = observedRecovery;
  const nodes = listFillNodes(observed);
  if (site === undefined || nodes.length === 0) {
    const [reason, message] =
      site === undefined
        ? (["VaultUnreachable", "this installation has no vault any more: install it with vault.enabled"] as const)
        : (["NodesMissing", NO_NODE] as const);
    return { ...stall(reason, message), findings: { recovery: current, stalled: { reason, message } } };
  }
  const origin = encodeOrigin(identity, current);
  const { uid, point, copiedPoint, firmwareUuid } = current;
  const isPrecopy = isMove(request) && current.generation === undefined;
  const isOwned = request.use === "Test";
  const options = { identity, site, uid, point, origin, nodes, isOwned, isPrecopy, copiedPoint, firmwareUuid };
  const fillPlans = current.disks.map((disk, index) => planVolumeFill(observed, { ...options, disk, index }));
  const disks = current.disks.map((disk, index) => ({ ...disk, filledBytes: fillPlans[index]?.filledBytes ?? 0 }));
  const recovery = { ...current, disks };
  const actions = fillPlans.flatMap((fillPlan) => fillPlan.actions);
  const pending = summarizePending(fillPlans);
  if (pending !== undefined) {
    return { actions: [...planPin(context, current), ...actions], findings: { recovery, ...pending }, events: [] };
  }
  if (isPrecopy) {
    return planLastPoint(context, recovery);
  }
  const vmPlan = planRecoveredVm(context, recovery, origin);
  return { ...vmPlan, actions: [...vmPlan.actions, ...actions] };
}

/**
 * While the source is sending, the vault merges most points within minutes, and a pod may take longer just to start.
 * After a move the pre-copied point is pinned, because it is the base of the remaining changes.
 */
function planPin(
  { observed, observedRecovery: { pinned } }: RecoveryContext,
  { uid, point: chosenPoint, copiedPoint }: RecoveryStatus,
): readonly Action[] {
  const point = copiedPoint ?? chosenPoint;
  const isPinned = pinned?.point === point && elapsedSince(pinned.atMs, observed.nowMs) < PIN_RENEWAL_MS;
  return isPinned ? [] : [{ tag: "recover", step: { tag: "pinPoint", uid, point } }];
}

/**
 * Final stage of a planned move: after the pre-copy, pauses the guest at its source site and fetches the remaining changes.
 */
function planLastPoint(context: RecoveryContext, recovery: RecoveryStatus): RecoveryPlan {
  const { observed, request, observedRecovery } = context;
  const { response } = observedRecovery;
  const { uid } = recovery;
  const stalled = findMoveBlocker(context, recovery);
  if (stalled !== undefined) {
    return { actions: [], findings: { recovery, stalled }, events: [] };
  }
  const last = response === undefined ? undefined : findLastPoint(response, uid);
  if (last === undefined) {
    const waitsFor = `${recovery.site} to stop ${recovery.guest} and to send its last point`;
    return {
      actions: [supersede(request, uid, recovery.site)],
      findings: { recovery, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS },
      events: [],
    };
  }
  const { disks: lastDisks, ...point } = last;
  const restored = lastDisks.filter(({ id }) => recovery.firmwareUuid !== undefined || !isFirmwareDisk(id));
  const isSame =
    JSON.stringify(restored.map(({ id, bytes }) => [id, bytes])) ===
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
    actions: planClearRequester(observed),
    findings: { recovery: moved, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS },
    events: [],
  };
}

/** Undefined also when it is time to try again. */
function findMoveBlocker(
  { observed, identity, request, observedRecovery: { response } }: RecoveryContext,
  { site }: RecoveryStatus,
): RecoveryStall | undefined {
  if (response === undefined || elapsedSince(response.atMs, observed.nowMs) >= VAULT_RESPONSE_TTL_MS) {
    return undefined;
  }
  if (response.tag === "failed") {
    return { reason: "VaultUnreachable", message: response.message };
  }
  return hasConsent(response.sources, request.guest, site) ? undefined : refuseWithoutConsent(request, identity);
}

/** Undefined while the vault has not agreed that the guest runs here. */
function findLastPoint(
  response: VaultQueryResult,
  uid: string,
): (Pick<RecoveryStatus, "point" | "at" | "generation"> & Pick<StoredGuest, "disks">) | undefined {
  if (response.tag === "failed" || response.started?.uid !== uid) {
    return undefined;
  }
  const { points: [last] = [], disks = [] } = response.guests.find(({ guest }) => guest.uid === uid) ?? {};
  return last && { point: last.number, at: last.at, generation: response.started.generation, disks };
}

function summarizePending(fillPlans: readonly VolumeFillPlan[]): Pick<Findings, "stalled" | "waitsFor"> | undefined {
  const problem = fillPlans.find((fillPlan) => fillPlan.problem !== undefined)?.problem;
  const waitsFor = fillPlans.find((fillPlan) => fillPlan.waitsFor !== undefined)?.waitsFor;
  if (problem !== undefined) {
    return { stalled: { reason: "RecoveryFailed", message: problem } };
  }
  return waitsFor === undefined ? undefined : { waitsFor };
}

/** The nodes that could run a side of the guest. A local volume stays on the node where it is filled. */
function listFillNodes(observed: Observed): readonly string[] {
  const rule = ruleOf(observed);
  const { nodes, agents } = observed;
  const matchesPlacement = (node: Observed["nodes"][number]): boolean => {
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
  // A recovered VM has no scheduling rules of its own, and so no tolerations.
  const scheduling = encodeSchedulingInput({ observed, source: { labels: {}, spec: {} } });
  const check = prepareEligibility({ ...NO_CONSTRAINTS, ...scheduling, rule, agents });
  const eligible = nodes.filter((node) => matchesPlacement(node) && check(node.metadata.name) === undefined);
  const rank = ({ metadata }: ClusterObject): number => (rule.tag === "nodes" ? rule.names.indexOf(metadata.name) : 0);
  return eligible
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, NODES_MAX)
    .map(({ metadata }) => metadata.name);
}
