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
import { type GuestPair } from "../../../api/guest-pair.ts";
import { findLack } from "../objects/hand-over-needs.ts";
import { findMoveLack, isCold, isHandingOver, type PairView, peerOf } from "../guest/pair-view.ts";
import { type Action, type Observed, type PlannedEvent } from "../guest/plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

export type Roles = GuestPair["spec"]["roles"];

export type RolePlan = {
  readonly roles: Roles;
  /** Time of the pending role request, if any. */
  readonly rolesAt: string | undefined;
  /** The node to fail over from. */
  readonly failoverFrom: string | undefined;
  /** Requests a restart of a guest that shut itself down. */
  readonly isStartAsked: boolean;
  /** The override that the agent of its node is to carry out. */
  readonly override?: OverrideRequest | undefined;
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
  /** Progress message, if an operation is under way. */
  readonly says: string | undefined;
};

const REQUEST_LIMIT_MS = 120_000;

export type RoleNeeds = {
  /** The node that has to run the guest before the pair can be released. */
  readonly handBackTo?: string | undefined;
  /** The reason for a switchover that is now possible. */
  readonly leaves?: Leaving | undefined;
};

export type Leaving = { readonly why: string; readonly reason: "Evacuating" | "Following" };

export function planRoles(observed: Observed, view: PairView, { handBackTo, leaves }: RoleNeeds = {}): RolePlan {
  const annotations = observed.protectedVm.metadata.annotations ?? {};
  const [target, lost] = [annotations[requestAnnotations.switchoverTo], annotations[requestAnnotations.failoverFrom]];
  if (annotations[requestAnnotations.forceOwner] !== undefined) {
    return planOverride(observed, view, parseOverrideRequest(annotations[requestAnnotations.forceOwner]));
  }
  if (annotations[requestAnnotations.start] !== undefined) {
    return planStart(view);
  }
  if (isMovingAsAsked(view)) {
    return awaitMove(view);
  }
  if (handBackTo !== undefined) {
    return planHandBack(observed, view, handBackTo);
  }
  if (target !== undefined) {
    return planSwitchover(observed, view, target);
  }
  return lost === undefined ? planEvacuation(observed, view, leaves) : planFailover(observed, view, lost);
}

/** Requests no role change. One that has started continues. */
export function keepRoles(view: PairView): RolePlan {
  const { pair, notes } = view;
  const kept = isMovingAsAsked(view)
    ? { roles: pair.spec.roles, rolesAt: notes.rolesAt }
    : { roles: takeBack(view), rolesAt: undefined };
  return { ...kept, failoverFrom: undefined, isStartAsked: false, says: undefined, actions: [], events: [] };
}

function takeBack({ pair: { spec }, primary, term }: PairView): Roles {
  const { roles } = spec;
  return primary !== undefined && roles.primary !== primary.node && roles.term > term
    ? { term: roles.term + 1, primary: primary.node }
    : roles;
}

const isMovingAsAsked = ({ pair: { spec }, primary, term }: PairView): boolean =>
  primary !== undefined && isHandingOver(primary) && spec.roles.primary !== primary.node && spec.roles.term > term;

/** A change that has begun cannot be cancelled. In HighAvailability the memory is copied first, which may take long. */
const awaitMove = (view: PairView): RolePlan => ({
  ...keepRoles(view),
  says: `the VM is moving to ${view.pair.spec.roles.primary}`,
});

/**
 * The request stays until the guest runs and no side is stopped. Otherwise a side that is down now would remain stopped
 * after it recovers.
 */
function planStart(view: PairView): RolePlan {
  const { primary, sides } = view;
  const isResting = sides.some(({ report }) => report?.role === "ended");
  return primary === undefined || isCold(primary) || isResting
    ? { ...keepRoles(view), isStartAsked: true, says: "the VM is being restarted" }
    : closeRequest(view, "start", { type: "Normal", reason: "Started", message: `the VM runs on ${primary.node}` });
}

function planHandBack(observed: Observed, view: PairView, node: string): RolePlan {
  const { primary, isWhole } = view;
  // The guest is about to be deleted, so it needs no clients on the other node.
  const lack =
    observed.protectedVm.spec.virtualMachineRef === undefined ? findLack(primary?.report) : findMoveLack(view);
  const isPossible = primary !== undefined && primary.node !== node && isWhole && lack === undefined;
  return isPossible ? askFor(observed, view, node) : keepRoles(view);
}

/** Requests a switchover, and repeats the request after a timeout. */
function askFor({ nowMs }: Observed, view: PairView, primary: string): RolePlan {
  const kept = keepRoles(view);
  const { roles } = view.pair.spec;
  const says = `the VM is moving to ${primary}`;
  if (isPending(view, primary) && !isExpired(view, nowMs)) {
    return { ...kept, roles, rolesAt: view.notes.rolesAt, says };
  }
  const term = Math.max(view.term, roles.term) + 1;
  return { ...kept, roles: { term, primary }, rolesAt: new Date(nowMs).toISOString(), says };
}

/** True while a switchover is pending, including when neither side reports being primary. */
const isPending = ({ pair: { spec }, notes, term, primary: present }: PairView, primary: string): boolean =>
  notes.rolesAt !== undefined && spec.roles.primary === primary && (spec.roles.term > term || present === undefined);

const isExpired = ({ notes }: PairView, nowMs: number): boolean =>
  notes.rolesAt !== undefined && elapsedSince(Date.parse(notes.rolesAt), nowMs) >= REQUEST_LIMIT_MS;

type RequestName = keyof typeof requestAnnotations;

/** Removes the request annotation and emits an event with the outcome. */
function closeRequest(
  view: PairView,
  request: RequestName,
  event: PlannedEvent,
  leaves?: Readonly<Record<string, string>>,
): RolePlan {
  const clear: Action = { tag: "clearRequest", annotation: requestAnnotations[request], leaves };
  return { ...keepRoles(view), actions: [clear], events: [event] };
}

/**
 * An override bypasses the quorum's rules, so the other side is checked instead: while its node, agent or report is
 * live, it may be running the guest or about to resume it.
 */
function planOverride(observed: Observed, view: PairView, override: OverrideRequest | undefined): RolePlan {
  if (override === undefined) {
    const message =
      "the request must specify the user, node, reason and time; use kubectl twinrun failover --force-owner";
    return closeRequest(view, "forceOwner", refused("OverrideRefused", message));
  }
  const { node, who, why } = override;
  if (view.sides.some(({ report }) => report?.override?.at === override.at)) {
    const message = `${who} made ${node} the owner of the VM: ${why}`;
    const leaves = { [LAST_OVERRIDE_ANNOTATION]: encodeOverrideRequest(override) };
    return closeRequest(view, "forceOwner", { type: "Warning", reason: "OwnerForced", message }, leaves);
  }
  // The operator's own clock decides, because the clock of the requester may be wrong.
  const isAsked = view.pair.metadata.annotations?.[requestAnnotations.forceOwner] === encodeOverrideRequest(override);
  const rolesAt = isAsked ? view.notes.rolesAt : new Date(observed.nowMs).toISOString();
  const obstacle = findOverrideObstacle(view, override, isAsked && isExpired(view, observed.nowMs));
  return obstacle === undefined
    ? { ...keepRoles(view), rolesAt, override, says: `making ${node} the owner of the VM, as requested by ${who}` }
    : closeRequest(view, "forceOwner", refused("OverrideRefused", obstacle));
}

function findOverrideObstacle({ sides }: PairView, override: OverrideRequest, isLate: boolean): string | undefined {
  const side = sides.find(({ node }) => node === override.node);
  const other = sides.find(({ node }) => node !== override.node);
  if (side === undefined || other === undefined) {
    return `${override.node} has no replica of the VM; its replicas are on ${sides.map(({ node }) => node).join(" and ")}`;
  }
  if (isLate) {
    return `${override.node} did not apply the override within ${REQUEST_LIMIT_MS / 1000} s; check its agent's log and retry`;
  }
  const isThere = other.state.awaySinceMs === undefined || !other.isSilent;
  return isThere && !override.isCertain
    ? `${other.node} may still run the VM, because its node or agent is up: power it off first, or confirm that it is down`
    : undefined;
}

const refused = (
  reason: "SwitchoverRefused" | "FailoverRefused" | "OverrideRefused",
  message: string,
): PlannedEvent => ({
  type: "Warning",
  reason,
  message,
});

function planSwitchover(observed: Observed, view: PairView, target: string): RolePlan {
  const close = (event: PlannedEvent): RolePlan => closeRequest(view, "switchoverTo", event);
  if (view.primary?.node === target) {
    return close({ type: "Normal", reason: "SwitchedOver", message: `the VM runs on ${target}` });
  }
  if (isPending(view, target)) {
    const trouble = findTrouble(view, observed.nowMs);
    return trouble === undefined ? askFor(observed, view, target) : close(refused("SwitchoverRefused", trouble));
  }
  const obstacle = findSwitchObstacle(view, target);
  return obstacle === undefined ? askFor(observed, view, target) : close(refused("SwitchoverRefused", obstacle));
}

function findSwitchObstacle(view: PairView, target: string): string | undefined {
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
  return findObstacleInSync(view, target);
}

function findObstacleInSync(view: PairView, standby: string): string | undefined {
  const lack = findMoveLack(view);
  if (!view.isWhole) {
    return `the VMI on ${standby} is terminating; wait until its replacement is in sync`;
  }
  return lack === undefined ? undefined : `the VM has to wait for ${lack}`;
}

function findTrouble({ pair, primary, notes }: PairView, nowMs: number): string | undefined {
  const report = primary?.report;
  const hasSeenIt = report !== undefined && report.observedGeneration >= (pair.metadata.generation ?? 0);
  if (hasSeenIt && report.trouble !== undefined) {
    return report.trouble;
  }
  const isLate = notes.rolesAt !== undefined && elapsedSince(Date.parse(notes.rolesAt), nowMs) >= REQUEST_LIMIT_MS;
  return isLate ? `the VM did not move within ${REQUEST_LIMIT_MS / 1000} s; check its conditions` : undefined;
}

function planFailover(observed: Observed, view: PairView, node: string): RolePlan {
  const close = (event: PlannedEvent): RolePlan => closeRequest(view, "failoverFrom", event);
  const isAsked = view.pair.metadata.annotations?.[requestAnnotations.failoverFrom] === node;
  if (isAsked && view.primary !== undefined && view.primary.node !== node) {
    return close({ type: "Normal", reason: "FailedOver", message: `the VM failed over to ${view.primary.node}` });
  }
  if (isAsked) {
    return isExpired(view, observed.nowMs)
      ? close(refused("FailoverRefused", `the VM did not fail over within ${REQUEST_LIMIT_MS / 1000} s`))
      : { ...keepRoles(view), rolesAt: view.notes.rolesAt, failoverFrom: node, says: `failing over from ${node}` };
  }
  const obstacle = findFailoverObstacle(view, node);
  if (obstacle !== undefined) {
    return close(refused("FailoverRefused", obstacle));
  }
  const rolesAt = new Date(observed.nowMs).toISOString();
  return { ...keepRoles(view), rolesAt, failoverFrom: node, says: `failing over from ${node}` };
}

function findFailoverObstacle(view: PairView, node: string): string | undefined {
  const { primary, isInSync } = view;
  if (primary?.node !== node) {
    return `${node} does not run the VM; ${primary === undefined ? "no replica does" : `${primary.node} does`}`;
  }
  if (!isInSync) {
    return "the standby is not in sync, so the VM would be lost";
  }
  return findObstacleInSync(view, peerOf(view, primary).node);
}

/** Plans a switchover for a drain, which KubeVirt delegates to Twinrun, or for planned work. */
function planEvacuation(observed: Observed, view: PairView, leaves: Leaving | undefined): RolePlan {
  const { primary } = view;
  const drained: Leaving = { why: `${primary?.node ?? ""} is being drained`, reason: "Evacuating" };
  const leaving = primary?.isEvacuated === true ? drained : leaves;
  return primary === undefined || leaving === undefined || !view.isWhole || peerOf(view, primary).isEvacuated
    ? keepRoles(view)
    : planLeaving(observed, view, { ...leaving, target: peerOf(view, primary).node });
}

function planLeaving(
  observed: Observed,
  view: PairView,
  { why, reason, target }: Leaving & { readonly target: string },
): RolePlan {
  const lack = findMoveLack(view);
  if (lack !== undefined) {
    return { ...keepRoles(view), says: `${why}; the VM waits for ${lack}` };
  }
  const plan = askFor(observed, view, target);
  const message = `${why}: the VM is moving to ${target}`;
  const isFirst = plan.roles !== view.pair.spec.roles;
  return { ...plan, events: isFirst ? [{ type: "Normal", reason, message }] : [] };
}
