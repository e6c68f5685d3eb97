/**
 * Return to spec.placement.preferredNode. A return pauses the VM's clients and gains no protection, so it waits for a node without
 * any problem, backs off exponentially from a node that keeps failing, and never undoes a user's move.
 */
import { requestAnnotations } from "../../../api/requests.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { findExclusiveOperation } from "../../../cluster/core/guest/exclusive-operation.ts";
import { isCordoned, type PairSide, type PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findCondition } from "../../../cluster/core/objects/cluster-objects.ts";
import { readReplicaNodeState } from "../../../cluster/core/objects/drain-taint.ts";
import { listNodeFaults } from "../../../cluster/core/objects/node-problems.ts";
import { findUntoleratedTaint } from "../../../cluster/core/objects/node-rules.ts";
import { listDegradedNodes } from "./degraded-nodes.ts";
import type { RolePlan } from "../../../cluster/core/pair/pair-roles.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

const DELAY_FIRST_MS = 60_000;
const DELAY_FACTOR = 5;
/** Failures are forgotten after this time without another one, which also limits the delay. */
const FAILURE_MEMORY_MS = 24 * 3_600_000;
const RECHECK_MS = 10_000;

type PreferredNote = NonNullable<GuestNotes["preferred"]>;

/** `blocker` follows "it waits for". */
type PendingReturn = { readonly node: string; readonly blocker: string | undefined };

/** Undefined unless the VM runs on another node than its preferred one. */
export function findPendingReturn(observed: Observed, view: PairView): PendingReturn | undefined {
  const note = readPreferredNote(observed, view);
  const { primary } = view;
  if (note === undefined || primary === undefined || primary.node === note.node) {
    return undefined;
  }
  const blocker =
    note.isHeld === true
      ? "a switchover by a user, because a user has moved it away"
      : (findNodeProblem(observed, view, primary, note.node) ?? findDelay(observed, view, primary, note));
  return { node: note.node, blocker };
}

/** Returns when to look at a pending return again. No event signals the end of its delay, or the recovery of its node. */
export const findReturnRecheck = (observed: Observed, view: PairView | undefined): number | undefined =>
  view && findPendingReturn(observed, view) && RECHECK_MS;

function readPreferredNote({ protectedVm, nowMs }: Observed, { notes }: PairView): PreferredNote | undefined {
  const node = protectedVm.spec.placement.preferredNode;
  const { isHeld, failures } = notes.preferred !== undefined && notes.preferred.node === node ? notes.preferred : {};
  const isRecent = failures !== undefined && elapsedSince(Date.parse(failures.lastAt), nowMs) < FAILURE_MEMORY_MS;
  return node === undefined ? undefined : { node, isHeld, failures: isRecent ? failures : undefined };
}

function findNodeProblem(observed: Observed, view: PairView, { vmi }: PairSide, name: string): string | undefined {
  const { node, blocker } = readReplicaNodeState(name, observed, observed.scheduling);
  const problem =
    blocker ??
    (node && findUntoleratedTaint(vmi?.spec ?? {}, node, { includesSoft: true })) ??
    findReplicaProblem(observed, view, name);
  return problem === undefined ? undefined : `that node: ${problem}`;
}

function findReplicaProblem(observed: Observed, view: PairView, name: string): string | undefined {
  const side = view.sides.find(({ node }) => node === name);
  if (hasFault(observed, view, name, side)) {
    return "it has a fault (kubectl twinrun faults -A)";
  }
  // An older QEMU may be unable to load the VM's state.
  return side?.isOutdated === true && view.primary?.isOutdated === false
    ? "its replica has an outdated launcher"
    : undefined;
}

function hasFault(observed: Observed, view: PairView, name: string, side: PairSide | undefined): boolean {
  const node = observed.nodes.find(({ metadata }) => metadata.name === name);
  return (
    view.faults.some((fault) => fault.node === name && fault.state !== "InService") ||
    listNodeFaults(node, side?.report?.hardwareFaults).length > 0 ||
    observed.isolatedNodes.has(name) ||
    listDegradedNodes(observed, view).includes(name)
  );
}

function findDelay(
  observed: Observed<"nodes" | "nowMs" | "previous" | "protectedVm">,
  view: PairView,
  primary: PairSide,
  { node: name, failures }: PreferredNote,
): string | undefined {
  if (!view.isRedundant) {
    return "a standby that is in sync";
  }
  const operation = findExclusiveOperation(observed, view);
  if (operation !== undefined) {
    return `another operation: ${operation.message}`;
  }
  const node = observed.nodes.find(({ metadata }) => metadata.name === name);
  const conditions = [
    primary.report?.conditions.find(({ type }) => type === "InSync"),
    node && findCondition(node, "Ready"),
  ];
  const stableSinceMs = Math.max(...conditions.map((each) => Date.parse(each?.lastTransitionTime ?? "") || 0));
  const delayMs = Math.min(FAILURE_MEMORY_MS, DELAY_FIRST_MS * DELAY_FACTOR ** (failures?.count ?? 0));
  return elapsedSince(stableSinceMs, observed.nowMs) < delayMs
    ? `that node to stay healthy until ${encodeTime(stableSinceMs + delayMs)}`
    : undefined;
}

type Change = { readonly rolePlan: RolePlan; readonly replacement: { readonly lost: PairSide } | undefined };

export function planPreferredNote(observed: Observed, view: PairView, change: Change): GuestNotes["preferred"] {
  const note = readPreferredNote(observed, view);
  if (note === undefined) {
    return undefined;
  }
  const { node, failures } = note;
  // A request is noted before it takes effect, because nothing shows afterwards that a user made it.
  if (isMovedByUser(observed, view, change.rolePlan, node) || (note.isHeld === true && view.primary?.node !== node)) {
    return { node, isHeld: true, failures };
  }
  const hasFailed = hasLeftUnplanned(view, node) || hasStandbyFailed(view, change, node);
  return { node, failures: hasFailed ? countFailure(note, observed.nowMs) : failures };
}

const countFailure = ({ failures }: PreferredNote, nowMs: number): PreferredNote["failures"] => ({
  count: (failures?.count ?? 0) + 1,
  lastAt: encodeTime(nowMs),
});

function isMovedByUser({ protectedVm }: Observed, view: PairView, rolePlan: RolePlan, preferred: string): boolean {
  const targets = [protectedVm.metadata.annotations?.[requestAnnotations.switchoverTo], rolePlan.override?.node];
  return (
    rolePlan.failoverFrom === preferred || view.sides.some(({ node }) => node !== preferred && targets.includes(node))
  );
}

/** True until the notes have the new owner, so that each failover counts once. */
function hasLeftUnplanned({ pair: { spec }, notes: { owner }, primary, term }: PairView, preferred: string): boolean {
  const hasLeft = owner?.node === preferred && term > owner.term && primary !== undefined && primary.node !== preferred;
  return hasLeft && !(spec.roles.primary === primary.node && spec.roles.term > owner.term);
}

/** True if a standby on the preferred node is given up, which has cost two full copies. After a failover that is counted already. */
const hasStandbyFailed = ({ notes, term }: PairView, { replacement }: Change, preferred: string): boolean =>
  replacement?.lost.node === preferred && notes.inSyncTerm === term && !isCordoned(replacement.lost.state);
