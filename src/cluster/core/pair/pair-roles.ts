/**
 * Who is to run the guest: what people ask for by annotations, what an eviction and the end of an adoption need. It is only
 * ever asked for; the owner's engine hands over when it can, and the quorum's record says what became of it.
 *
 *   requested --asked--> waiting --the record says so--> done
 *       |                   |
 *       +----- refused -----+-- the owner reports trouble, or two minutes are over and it has not begun
 *
 * Roles that nobody asks for any more are taken back, or the guest would move when its standby returns: they name whoever runs it
 * then, in the next term, for roles only go forward.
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
  /** When the roles were asked for; undefined if nobody waits for them. */
  readonly rolesAt: string | undefined;
  /** The node that is to lose the guest. */
  readonly failoverFrom: string | undefined;
  /** Sides that rest because the guest shut itself down are to start it again. */
  readonly isStartAsked: boolean;
  /** The override that the agent of its node is to carry out. */
  readonly override?: OverrideRequest | undefined;
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
  /** What is going on, in words for people; undefined when nothing is. */
  readonly says: string | undefined;
};

const REQUEST_LIMIT_MS = 120_000;

export type RoleNeeds = {
  /** The node that has to run the guest before the pair can be released. */
  readonly handBackTo?: string | undefined;
  /** Why the guest is to leave the side that runs it, now that it can. */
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

/** Nobody asks for a change of sides. A change that has begun goes on. */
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

/** A change that has begun cannot be taken back. In HighAvailability the memory is copied first, which may take long. */
const awaitMove = (view: PairView): RolePlan => ({
  ...keepRoles(view),
  says: `the guest moves to ${view.pair.spec.roles.primary}`,
});

/**
 * The start is asked for until the guest runs and no side rests: a side that is away now would otherwise still rest when it is
 * back.
 */
function planStart(view: PairView): RolePlan {
  const { primary, sides } = view;
  const isResting = sides.some(({ report }) => report?.role === "ended");
  return primary === undefined || isCold(primary) || isResting
    ? { ...keepRoles(view), isStartAsked: true, says: "the guest is started again" }
    : closeRequest(view, "start", { type: "Normal", reason: "Started", message: `the guest runs on ${primary.node}` });
}

function planHandBack(observed: Observed, view: PairView, node: string): RolePlan {
  const { primary, isWhole } = view;
  // The guest is about to be deleted, so it needs no clients on the other node.
  const lack =
    observed.protectedVm.spec.virtualMachineRef === undefined ? findLack(primary?.report) : findMoveLack(view);
  const isPossible = primary !== undefined && primary.node !== node && isWhole && lack === undefined;
  return isPossible ? askFor(observed, view, node) : keepRoles(view);
}

/** Asks once for a change of sides, and again if nothing came of it. */
function askFor({ nowMs }: Observed, view: PairView, primary: string): RolePlan {
  const kept = keepRoles(view);
  const { roles } = view.pair.spec;
  const says = `the guest moves to ${primary}`;
  if (isPending(view, primary) && !isExpired(view, nowMs)) {
    return { ...kept, roles, rolesAt: view.notes.rolesAt, says };
  }
  const term = Math.max(view.term, roles.term) + 1;
  return { ...kept, roles: { term, primary }, rolesAt: new Date(nowMs).toISOString(), says };
}

/** Whether a change of sides is under way, also while neither side says that it is the primary. */
const isPending = ({ pair: { spec }, notes, term, primary: present }: PairView, primary: string): boolean =>
  notes.rolesAt !== undefined && spec.roles.primary === primary && (spec.roles.term > term || present === undefined);

const isExpired = ({ notes }: PairView, nowMs: number): boolean =>
  notes.rolesAt !== undefined && elapsedSince(Date.parse(notes.rolesAt), nowMs) >= REQUEST_LIMIT_MS;

type RequestName = keyof typeof requestAnnotations;

/** Done or refused: the annotation goes, and an event says which. */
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
 * The quorum's rule is not asked, so whatever can be seen of the other side is: as long as its node, its agent or its report is
 * there, it may run the guest, or go on with it in a moment.
 */
function planOverride(observed: Observed, view: PairView, override: OverrideRequest | undefined): RolePlan {
  if (override === undefined) {
    const message =
      "it does not say who asks, for which node, why and when, as kubectl twinrun failover --force-owner does";
    return closeRequest(view, "forceOwner", refused("OverrideRefused", message));
  }
  const { node, who, why } = override;
  if (view.sides.some(({ report }) => report?.override?.at === override.at)) {
    const message = `${who} made ${node} the owner of the guest: ${why}`;
    const leaves = { [LAST_OVERRIDE_ANNOTATION]: encodeOverrideRequest(override) };
    return closeRequest(view, "forceOwner", { type: "Warning", reason: "OwnerForced", message }, leaves);
  }
  // The operator's own clock decides, because the clock of the requester may be wrong.
  const isAsked = view.pair.metadata.annotations?.[requestAnnotations.forceOwner] === encodeOverrideRequest(override);
  const rolesAt = isAsked ? view.notes.rolesAt : new Date(observed.nowMs).toISOString();
  const obstacle = findOverrideObstacle(view, override, isAsked && isExpired(view, observed.nowMs));
  return obstacle === undefined
    ? { ...keepRoles(view), rolesAt, override, says: `${node} is made the owner of the guest, as ${who} said` }
    : closeRequest(view, "forceOwner", refused("OverrideRefused", obstacle));
}

function findOverrideObstacle({ sides }: PairView, override: OverrideRequest, isLate: boolean): string | undefined {
  const side = sides.find(({ node }) => node === override.node);
  const other = sides.find(({ node }) => node !== override.node);
  if (side === undefined || other === undefined) {
    return `${override.node} has no side of the guest; its sides are on ${sides.map(({ node }) => node).join(" and ")}`;
  }
  if (isLate) {
    return `${override.node} did not carry it out within ${REQUEST_LIMIT_MS / 1000} s; its agent says why, ask again`;
  }
  const isThere = other.state.awaySinceMs === undefined || !other.isSilent;
  return isThere && !override.isCertain
    ? `${other.node} may run the guest, for its node or its agent is there: power it off first, or say that you know better`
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
    return close({ type: "Normal", reason: "SwitchedOver", message: `the guest runs on ${target}` });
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
    return `${target} has no side of the guest; its sides are on ${sides.map(({ node }) => node).join(" and ")}`;
  }
  if (primary === undefined) {
    return "no side runs the guest at the moment";
  }
  if (!isInSync) {
    return "the standby is not in sync; wait until condition InSync is True";
  }
  return findObstacleInSync(view, target);
}

function findObstacleInSync(view: PairView, standby: string): string | undefined {
  const lack = findMoveLack(view);
  if (!view.isWhole) {
    return `the instance on ${standby} was deleted and is about to end; wait until another one is in sync`;
  }
  return lack === undefined ? undefined : `the guest has to wait for ${lack}`;
}

function findTrouble({ pair, primary, notes }: PairView, nowMs: number): string | undefined {
  const report = primary?.report;
  const hasSeenIt = report !== undefined && report.observedGeneration >= (pair.metadata.generation ?? 0);
  if (hasSeenIt && report.trouble !== undefined) {
    return report.trouble;
  }
  const isLate = notes.rolesAt !== undefined && elapsedSince(Date.parse(notes.rolesAt), nowMs) >= REQUEST_LIMIT_MS;
  return isLate
    ? `the guest did not move within ${REQUEST_LIMIT_MS / 1000} s; see the conditions for what is wrong`
    : undefined;
}

function planFailover(observed: Observed, view: PairView, node: string): RolePlan {
  const close = (event: PlannedEvent): RolePlan => closeRequest(view, "failoverFrom", event);
  const isAsked = view.pair.metadata.annotations?.[requestAnnotations.failoverFrom] === node;
  if (isAsked && view.primary !== undefined && view.primary.node !== node) {
    return close({ type: "Normal", reason: "FailedOver", message: `the guest was taken over by ${view.primary.node}` });
  }
  if (isAsked) {
    return isExpired(view, observed.nowMs)
      ? close(refused("FailoverRefused", `nothing came of it within ${REQUEST_LIMIT_MS / 1000} s`))
      : { ...keepRoles(view), rolesAt: view.notes.rolesAt, failoverFrom: node, says: `${node} is to lose the guest` };
  }
  const obstacle = findFailoverObstacle(view, node);
  if (obstacle !== undefined) {
    return close(refused("FailoverRefused", obstacle));
  }
  const rolesAt = new Date(observed.nowMs).toISOString();
  return { ...keepRoles(view), rolesAt, failoverFrom: node, says: `${node} is to lose the guest` };
}

function findFailoverObstacle(view: PairView, node: string): string | undefined {
  const { primary, isInSync } = view;
  if (primary?.node !== node) {
    return `${node} does not run the guest; ${primary === undefined ? "no side does" : `${primary.node} does`}`;
  }
  if (!isInSync) {
    return "the standby is not in sync, so the guest would be lost";
  }
  return findObstacleInSync(view, peerOf(view, primary).node);
}

/** A drain asks KubeVirt to move the guest, and KubeVirt leaves it to us; and planned work does. */
function planEvacuation(observed: Observed, view: PairView, leaves: Leaving | undefined): RolePlan {
  const { primary } = view;
  const drained: Leaving = { why: `${primary?.node ?? ""} is drained`, reason: "Evacuating" };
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
    return { ...keepRoles(view), says: `${why}; the guest waits for ${lack}` };
  }
  const plan = askFor(observed, view, target);
  const message = `${why}: the guest moves to ${target}`;
  const isFirst = plan.roles !== view.pair.spec.roles;
  return { ...plan, events: isFirst ? [{ type: "Normal", reason, message }] : [] };
}
