/**
 * Role planning: selects the primary from request annotations, evictions and the release of an adopted VM. Roles are
 * only a request. The owner's engine hands over when it can, and the quorum record shows the outcome.
 *
 *   requested --roles set--> waiting --the record confirms--> done
 *       |                       |
 *       +------- refused -------+-- the owner reports an error, or has not started within two minutes
 *
 * Obsolete requests are withdrawn, or the guest would move when its standby recovers. Terms only increase, so a
 * withdrawal names the current primary in the next term.
 */
import {
  encodeOverrideRequest,
  LAST_OVERRIDE_ANNOTATION,
  type OverrideRequest,
  parseOverrideRequest,
  requestAnnotations,
} from "../../../api/requests.ts";
import type { GuestPair } from "../../../api/guest-pair.ts";
import { findUnmetFailoverCondition, findUnmetRequestCondition } from "../objects/switchover-preconditions.ts";
import {
  findSwitchoverBlocker,
  isCold,
  isHandingOver,
  type PairSide,
  type PairView,
  peerOf,
} from "../guest/pair-view.ts";
import { isConflictOnBothSides } from "../guest/replica-conflict.ts";
import type { Action, Observed, PlannedEvent, EventReason } from "../guest/plan-types.ts";
import { hasFailedSince } from "../guest/stale-report.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { SWITCHOVER_CAUSE } from "../faults/takeover-tracker.ts";
import {
  describeReboot,
  findAbortedSwitchover,
  findPause,
  findRetryDelay,
  planRebootNote,
} from "./failed-switchovers.ts";

export type Roles = GuestPair["spec"]["roles"];

export type RolePlan = {
  readonly roles: Roles;
  /** Time of the pending role request, if any. */
  readonly rolesAt: string | undefined;
  /** The node to fail over from. */
  readonly failoverFrom: string | undefined;
  /** Requests a restart of a guest that shut itself down. */
  readonly isStartRequested: boolean;
  /** The override that the agent of its node is to carry out. */
  readonly override?: OverrideRequest | undefined;
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
  /** Progress message, if an operation is under way. */
  readonly message: string | undefined;
};

const REQUEST_TIMEOUT_MS = 120_000;

export type RoleConstraints = {
  /** The node that has to run the guest before the pair can be released. */
  readonly handBackTo?: string | undefined;
  /** The reason for a switchover that is now possible. */
  readonly switchover?: PlannedSwitchover | undefined;
};

export type PlannedSwitchover = { readonly cause: string; readonly reason: "Evacuating" | "Following" };

export function planRoles(
  observed: Observed,
  view: PairView,
  { handBackTo, switchover }: RoleConstraints = {},
): RolePlan {
  const annotations = observed.protectedVm.metadata.annotations ?? {};
  const [target, lost] = [annotations[requestAnnotations.switchoverTo], annotations[requestAnnotations.failoverFrom]];
  if (annotations[requestAnnotations.forceOwner] !== undefined) {
    return planOverride(observed, view, parseOverrideRequest(annotations[requestAnnotations.forceOwner]));
  }
  if (annotations[requestAnnotations.start] !== undefined) {
    return planStart(view);
  }
  if (isRequestInProgress(view)) {
    return awaitMove(view);
  }
  if (handBackTo !== undefined) {
    return planHandBack(observed, view, handBackTo);
  }
  if (target !== undefined) {
    return planSwitchover(observed, view, target);
  }
  return lost === undefined ? planEvacuation(observed, view, switchover) : planFailover(observed, view, lost);
}

/** Requests no role change. One that has started continues. */
export function retainRoles(view: PairView): RolePlan {
  const { pair, notes } = view;
  const retained = isRequestInProgress(view)
    ? { roles: pair.spec.roles, rolesAt: notes.rolesAt }
    : { roles: withdrawRoles(view), rolesAt: undefined };
  return { ...retained, failoverFrom: undefined, isStartRequested: false, message: undefined, actions: [], events: [] };
}

/** For a VM that is stopped or stopping. A request that stayed would take effect at its next start, perhaps months later. */
export function refuseRoleRequests({ protectedVm }: Observed<"protectedVm">, view: PairView): RolePlan {
  const reasons = [
    ["forceOwner", "OverrideRefused"],
    ["switchoverTo", "SwitchoverRefused"],
    ["failoverFrom", "FailoverRefused"],
  ] as const;
  const found = reasons.find(
    ([request]) => protectedVm.metadata.annotations?.[requestAnnotations[request]] !== undefined,
  );
  return found === undefined
    ? retainRoles(view)
    : closeRequest(view, found[0], refused(found[1], "the VM is stopped, or being stopped: start it first"));
}

function withdrawRoles({ pair: { spec }, primary, term }: PairView): Roles {
  const { roles } = spec;
  return primary !== undefined && roles.primary !== primary.node && roles.term > term
    ? { term: roles.term + 1, primary: primary.node }
    : roles;
}

const isRequestInProgress = ({ pair: { spec }, primary, term }: PairView): boolean =>
  primary !== undefined && isHandingOver(primary) && spec.roles.primary !== primary.node && spec.roles.term > term;

/** Waits for a switchover that has begun, which cannot be cancelled. In HighAvailability it first copies the memory. */
const awaitMove = (view: PairView): RolePlan => ({
  ...retainRoles(view),
  message: `the VM is moving to ${view.pair.spec.roles.primary}`,
});

/**
 * The request stays until the guest runs and no side is stopped. Otherwise a side that is down now would remain stopped
 * after it recovers, unless its agent follows the pair's spec.power.
 */
function planStart(view: PairView): RolePlan {
  const { primary, sides } = view;
  const isStopped = sides.some(({ report }) => report?.role === "ended" && report.power === undefined);
  return primary === undefined || isCold(primary) || isStopped
    ? { ...retainRoles(view), isStartRequested: true, message: "the VM is being restarted" }
    : closeRequest(view, "start", { type: "Normal", reason: "Started", message: `the VM runs on ${primary.node}` });
}

function planHandBack(observed: Observed<"nowMs" | "protectedVm">, view: PairView, node: string): RolePlan {
  const { primary, isRedundant } = view;
  // The guest is about to be deleted, so it needs no clients on the other node.
  const unmet =
    observed.protectedVm.spec.virtualMachineRef === undefined
      ? findUnmetFailoverCondition(primary?.report)
      : findSwitchoverBlocker(view);
  const isPossible = primary !== undefined && primary.node !== node && isRedundant && unmet === undefined;
  return isPossible ? requestSwitchover(observed, view, node) : retainRoles(view);
}

/** Requests a switchover, and repeats the request after a timeout. */
function requestSwitchover({ nowMs }: Observed<"nowMs">, view: PairView, primary: string): RolePlan {
  const retained = retainRoles(view);
  const { roles } = view.pair.spec;
  const message = `the VM is moving to ${primary}`;
  if (isPending(view, primary) && !isExpired(view, nowMs)) {
    return { ...retained, roles, rolesAt: view.notes.rolesAt, message };
  }
  const term = Math.max(view.term, roles.term) + 1;
  return { ...retained, roles: { term, primary }, rolesAt: new Date(nowMs).toISOString(), message };
}

/** True while a switchover is pending, including when neither side reports being primary. */
const isPending = ({ pair: { spec }, notes, term, primary: present }: PairView, primary: string): boolean =>
  notes.rolesAt !== undefined && spec.roles.primary === primary && (spec.roles.term > term || present === undefined);

const isExpired = ({ notes }: PairView, nowMs: number): boolean =>
  notes.rolesAt !== undefined && elapsedSince(Date.parse(notes.rolesAt), nowMs) >= REQUEST_TIMEOUT_MS;

type RequestName = keyof typeof requestAnnotations;

/** Removes the request annotation and emits an event with the outcome. */
function closeRequest(
  view: PairView,
  request: RequestName,
  event: PlannedEvent,
  resultAnnotations?: Readonly<Record<string, string>>,
): RolePlan {
  const clear: Action = { tag: "clearRequest", annotation: requestAnnotations[request], resultAnnotations };
  return { ...retainRoles(view), actions: [clear], events: [event] };
}

/**
 * An override bypasses the quorum's rules, so the other side is checked instead: while its node, agent or report is
 * live, it may be running the guest or about to resume it.
 */
function planOverride(observed: Observed<"nowMs">, view: PairView, override: OverrideRequest | undefined): RolePlan {
  if (override === undefined) {
    const message =
      "the request must specify the user, node, reason and time; use kubectl twinrun failover --force-owner";
    return refuseOverride(view, message);
  }
  const { node, who, why: cause } = override;
  if (view.sides.some(({ report }) => report?.override?.at === override.at)) {
    const message = `${who} made ${node} the owner of the VM: ${cause}`;
    const resultAnnotations = { [LAST_OVERRIDE_ANNOTATION]: encodeOverrideRequest(override) };
    return closeRequest(view, "forceOwner", { type: "Warning", reason: "OwnerForced", message }, resultAnnotations);
  }
  // The operator's own clock decides, because the clock of the requester may be wrong.
  const isRequested =
    view.pair.metadata.annotations?.[requestAnnotations.forceOwner] === encodeOverrideRequest(override);
  const rolesAt = isRequested ? view.notes.rolesAt : new Date(observed.nowMs).toISOString();
  const blocker = findOverrideBlocker(view, override, isRequested && isExpired(view, observed.nowMs));
  if (blocker !== undefined) {
    return refuseOverride(view, blocker);
  }
  const others = view.sides.filter((side) => side.node !== node);
  const message = `making ${node} the owner of the VM, as requested by ${who}`;
  return planForLiveSides(view, override, others) ?? { ...retainRoles(view), rolesAt, override, message };
}

export const refuseOverride = (view: PairView, message: string): RolePlan =>
  closeRequest(view, "forceOwner", refused("OverrideRefused", message));

function findOverrideBlocker({ sides }: PairView, override: OverrideRequest, isTimedOut: boolean): string | undefined {
  if (!sides.some(({ node }) => node === override.node)) {
    return `${override.node} has no replica of the VM; its replicas are on ${sides.map(({ node }) => node).join(" and ")}`;
  }
  return isTimedOut
    ? `${override.node} did not apply the override within ${REQUEST_TIMEOUT_MS / 1000} s; check its agent's log and retry`
    : undefined;
}

/** Refuses or delays an override while one of `others` may run the VM. Undefined if the override can proceed. */
export function planForLiveSides(
  view: PairView,
  override: OverrideRequest,
  others: readonly PairSide[],
): RolePlan | undefined {
  const isAllowed = override.isCertain || isConflictOnBothSides(view);
  const live = others.filter(({ isUnresponsive }) => !isUnresponsive && !isAllowed);
  const up = live.find((side) => !isSilentSinceNodeFailure(side));
  if (up !== undefined) {
    const remedy = "power it off first, or confirm that it is down";
    return refuseOverride(view, `${up.node} may still run the VM, because its node or agent is up: ${remedy}`);
  }
  return (
    live[0] && { ...retainRoles(view), message: `waiting to see whether the agent on ${live[0].node} reports again` }
  );
}

/** True for a side without a report since its node failed. It soon reports or counts as unresponsive, so a request can wait. */
const isSilentSinceNodeFailure = ({ state, report }: PairSide): boolean =>
  report !== undefined && hasFailedSince(state, Date.parse(report.reportedAt));

const refused = (reason: EventReason, message: string): PlannedEvent => ({ type: "Warning", reason, message });

function planSwitchover(observed: Observed, view: PairView, target: string): RolePlan {
  const close = (event: PlannedEvent): RolePlan => closeRequest(view, "switchoverTo", event);
  if (view.primary?.node === target) {
    const reboot = view.notes.rolesAt === undefined ? undefined : explainReboot(observed, view);
    return reboot === undefined
      ? close({ type: "Normal", reason: "SwitchedOver", message: `the VM runs on ${target}` })
      : close(refused("SwitchoverRefused", reboot));
  }
  if (isPending(view, target)) {
    const aborted = findAbortedSwitchover(view);
    const isAborted = aborted?.rolesTerm === view.pair.spec.roles.term;
    const error = isAborted ? aborted.message : findSwitchoverError(view, observed.nowMs);
    return error === undefined ? requestSwitchover(observed, view, target) : close(refused("SwitchoverRefused", error));
  }
  const blocker = validateSwitchover(view, target);
  return blocker === undefined
    ? requestSwitchover(observed, view, target)
    : close(refused("SwitchoverRefused", blocker));
}

/** Set if the VM has reached the requested node, but without its memory. */
function explainReboot(observed: Observed, view: PairView): string | undefined {
  const reboot = planRebootNote(observed, view);
  if (reboot?.term === view.term) {
    return describeReboot(reboot);
  }
  const takeover = view.primary?.report?.lastTakeover;
  const isFailover = takeover?.term === view.term && takeover.cause !== SWITCHOVER_CAUSE;
  return isFailover && view.pair.spec.mode === "HighAvailability"
    ? `the VM failed over instead, and boots from its disks: ${takeover.cause}`
    : undefined;
}

function validateSwitchover(view: PairView, target: string): string | undefined {
  const { sides, primary, isInSync } = view;
  if (!sides.some(({ node }) => node === target)) {
    return `${target} has no replica of the VM; its replicas are on ${sides.map(({ node }) => node).join(" and ")}`;
  }
  if (primary === undefined) {
    return "no replica is running the VM";
  }
  if (!isInSync) {
    return "the standby is not in sync; wait until condition InSync is True";
  }
  return findStandbyBlocker(view, target);
}

function findStandbyBlocker(view: PairView, standby: string): string | undefined {
  const unmet = findUnmetRequestCondition(view.primary?.report, view.standby?.report);
  if (!view.isRedundant) {
    return `the VMI on ${standby} is terminating; wait until its replacement is in sync`;
  }
  if (view.standby?.isEvacuated === true) {
    return `${standby} is being drained; uncordon it, and wait until condition InSync is True`;
  }
  return unmet === undefined ? undefined : `the VM has to wait for ${unmet}`;
}

function findSwitchoverError(view: PairView, nowMs: number): string | undefined {
  const [{ pair }, report] = [view, view.primary?.report];
  const isObserved = report !== undefined && report.observedGeneration >= (pair.metadata.generation ?? 0);
  if (isObserved && report.trouble !== undefined) {
    return report.trouble;
  }
  const isTimedOut = isExpired(view, nowMs);
  return isTimedOut ? `the VM did not move within ${REQUEST_TIMEOUT_MS / 1000} s; check its conditions` : undefined;
}

function planFailover(observed: Observed<"nowMs">, view: PairView, node: string): RolePlan {
  const close = (event: PlannedEvent): RolePlan => closeRequest(view, "failoverFrom", event);
  const isRequested = view.pair.metadata.annotations?.[requestAnnotations.failoverFrom] === node;
  if (isRequested && view.primary !== undefined && view.primary.node !== node) {
    return close({ type: "Normal", reason: "FailedOver", message: `the VM failed over to ${view.primary.node}` });
  }
  if (isRequested) {
    return isExpired(view, observed.nowMs)
      ? close(refused("FailoverRefused", `the VM did not fail over within ${REQUEST_TIMEOUT_MS / 1000} s`))
      : { ...retainRoles(view), rolesAt: view.notes.rolesAt, failoverFrom: node, message: `failing over from ${node}` };
  }
  const blocker = validateFailover(view, node);
  if (blocker !== undefined) {
    return close(refused("FailoverRefused", blocker));
  }
  const rolesAt = new Date(observed.nowMs).toISOString();
  return { ...retainRoles(view), rolesAt, failoverFrom: node, message: `failing over from ${node}` };
}

function validateFailover(view: PairView, node: string): string | undefined {
  const { primary, isInSync } = view;
  if (primary?.node !== node) {
    return `${node} does not run the VM; ${primary === undefined ? "no replica does" : `${primary.node} does`}`;
  }
  if (!isInSync) {
    return "the standby is not in sync, so the VM would be lost";
  }
  return findStandbyBlocker(view, peerOf(view, primary).node);
}

/** Plans a switchover for a drain, which KubeVirt delegates to Twinrun, or for planned work. */
function planEvacuation(observed: Observed, view: PairView, switchover: PlannedSwitchover | undefined): RolePlan {
  const { primary } = view;
  const drained: PlannedSwitchover = { cause: `${primary?.node ?? ""} is being drained`, reason: "Evacuating" };
  const planned = primary?.isEvacuated === true ? drained : switchover;
  if (primary === undefined || planned === undefined || !view.isRedundant || peerOf(view, primary).isEvacuated) {
    return retainRoles(view);
  }
  const [{ cause, reason }, target] = [planned, peerOf(view, primary).node];
  const unmet = findPause(observed, view) ?? findSwitchoverBlocker(view) ?? findRetryDelay(observed, view);
  if (unmet !== undefined) {
    return { ...retainRoles(view), message: `${cause}; the VM waits for ${unmet}` };
  }
  const plan = requestSwitchover(observed, view, target);
  const message = `${cause}: the VM is moving to ${target}`;
  const isFirst = plan.roles !== view.pair.spec.roles;
  return { ...plan, events: isFirst ? [{ type: "Normal", reason, message }] : [] };
}
