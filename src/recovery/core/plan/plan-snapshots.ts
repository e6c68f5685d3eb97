/**
 * Snapshot planner: the state machine of `status.snapshots.request`.
 *
 *   Pending --> Succeeded or Failed                       a deletion, a snapshot of a running VM, or a refusal of the vault
 *      +------> Stopping --> Copying --> Finishing --> Starting --> Succeeded or Failed
 *
 * In Copying the owner gets a pod whose QEMU never runs, saves its disks as a snapshot and, for a restore, overwrites them. It has
 * the quorum's permission to run alone by then, so the other replica cannot take over. Finishing stops that pod, because QEMU reads
 * firmware state only at its start. The GuestPair's task and the power state follow from the stored status alone, so an operator
 * can die at any step. A restore into a new claim is in plan-claim-copy.ts.
 */
import { formatForceOwnerCommand } from "../../../api/remedies.ts";
import {
  encodeRequestBasis,
  findRequestConflict,
  isOperationActive,
  isRequesterChecked,
  SNAPSHOT_REQUEST_ANNOTATION,
  type SnapshotRequest,
} from "../../../api/snapshot-request.ts";
import {
  type SideSnapshots,
  SNAPSHOT_MESSAGE_LENGTH_MAX,
  type SnapshotOperation,
  snapshotRequestSchema,
  type SnapshotsStatus,
} from "../../../api/snapshot-schemas.ts";
import { type Courier, findCourier, isSuperseded } from "../../../cluster/core/guest/courier-view.ts";
import { findExclusiveOperation } from "../../../cluster/core/guest/exclusive-operation.ts";
import { isCurrentStandbyInSync, type PairSide, type PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { findRestartBlocker } from "../../../cluster/core/sides/start-check.ts";
import {
  hasLasted,
  findOwnerSide,
  findRunningSide,
  hasStopped,
  isPoweredOff,
  readPower,
  isStoppedBySpec,
} from "../../../cluster/core/guest/power-view.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { formatSnapshotName, isPointNumber, isSnapshotName, SNAPSHOT_NAME_HINT } from "../../../lib/snapshot-names.ts";
import { findVaultBlocker, planRequestRemoval } from "./snapshot-policy.ts";
import { evaluateSideCopy } from "../../../cluster/core/guest/copy-state.ts";
import { findCopyBlocker, planCopyCleanup, stepClaimCopy } from "./plan-claim-copy.ts";
import type { VmFacts, Outcome } from "../../../cluster/core/operation.ts";

type Context = { readonly observed: Observed; readonly view: PairView; readonly operation: SnapshotOperation };
type Change = Partial<SnapshotOperation>;
type TaskReport = NonNullable<SideSnapshots["task"]>;

/** A snapshot has to wait for the backlog of the WAN link. */
const TIMEOUT_SECONDS = { Take: 900, Delete: 120, Restore: 120, Copy: 120 } as const;
const START_TIMEOUT_SECONDS = 900;
const RECHECK_MS = 1_000;
const DONE_REASONS = {
  Take: "SnapshotTaken",
  Delete: "SnapshotDeleted",
  Restore: "Restored",
  Copy: "Restored",
} as const;

const isRestoreAction = (action: SnapshotRequest["action"]): boolean => action === "Restore" || action === "Copy";

export function planSnapshots({ observed, view }: VmFacts<"observed" | "view">): Outcome {
  const before = observed.previous?.snapshots ?? {};
  const text = observed.protectedVm.metadata.annotations?.[SNAPSHOT_REQUEST_ANNOTATION];
  const { accepted, events = [] } = admitRequest(observed, view, text);
  const { request, actions } =
    accepted === undefined ? continueRequest(observed, view, before.request) : { request: accepted, actions: [] };
  const removal = text === undefined ? [] : [planRequestRemoval(observed, request)];
  const snapshots = omitUndefined({
    items: listItems(observed, view),
    request,
    restoredTask: planRestoredTask(before, request, view),
  });
  return {
    // The status is written before any action, so the request is never lost.
    firstActions: [...removal, ...planCopyCleanup(observed, request)],
    actions,
    events,
    findings: Object.keys(snapshots).length === 0 ? {} : { snapshots },
    ...([request, before.request].some(isOperationActive) && { recheckAfterMs: RECHECK_MS }),
  };
}

function continueRequest(
  observed: Observed,
  view: PairView | undefined,
  operation: SnapshotOperation | undefined,
): { readonly request: SnapshotOperation | undefined; readonly actions: readonly Action[] } {
  const isCopying = view !== undefined && operation?.action === "Copy" && isOperationActive(operation);
  const copy = isCopying ? stepClaimCopy({ observed, view, operation }) : undefined;
  return { request: advance(observed, view, operation, copy?.change), actions: copy?.actions ?? [] };
}

function parseRequest(text: string): SnapshotRequest | undefined {
  try {
    const request = snapshotRequestSchema.parse(JSON.parse(text));
    return isRequesterChecked(text, request) ? request : undefined;
  } catch {
    return undefined;
  }
}

type Admission = { readonly accepted?: SnapshotOperation; readonly events?: readonly PlannedEvent[] };

const ignore = (reason: string): Admission => ({
  events: [
    { type: "Warning", reason: "SnapshotFailed", message: `${SNAPSHOT_REQUEST_ANNOTATION} was ignored: ${reason}` },
  ],
});

function admitRequest(observed: Observed, view: PairView | undefined, text: string | undefined): Admission {
  const { previous, protectedVm } = observed;
  if (text === undefined) {
    return {};
  }
  const request = parseRequest(text);
  if (request === undefined) {
    return ignore("it is malformed; use kubectl twinrun snapshot or restore");
  }
  if (request.id === previous?.snapshots?.request?.id) {
    return {};
  }
  const conflict =
    request.basis === encodeRequestBasis(protectedVm.metadata.uid, previous)
      ? findRequestConflict(previous, request.action)
      : "it was made for an earlier state of the VM; repeat the command";
  return conflict === undefined ? { accepted: begin(observed, view, request) } : ignore(conflict);
}

function begin(observed: Observed, view: PairView | undefined, request: SnapshotRequest): SnapshotOperation {
  const { id, action, target, who, claim, disk } = request;
  const point = action === "Take" ? undefined : findTargetPoint(observed, view, target);
  const error =
    findVaultBlocker(observed, view, action) ??
    findTargetError(request, point) ??
    (action === "Copy"
      ? findCopyBlocker(observed, request, point)
      : (findOtherOperation(observed, view, request) ?? findRestoreBlocker(observed, view, request)));
  return {
    id,
    action,
    target,
    phase: error === undefined ? "Pending" : "Failed",
    since: new Date(observed.nowMs).toISOString(),
    message: error ?? `waiting for ${action === "Copy" ? "the vault" : "the VM's agents"}`,
    ...createTask(request, observed.nowMs),
    ...omitUndefined({ point, requestedBy: who, claim, disk }),
    ...markLastResort(request, view),
  };
}

/** A grant names a number, because a node could give a snapshot's name to another point. */
const findTargetPoint = (observed: Observed, view: PairView | undefined, target: string): number | undefined =>
  isPointNumber(target) ? Number(target) : listItems(observed, view)?.find(({ name }) => name === target)?.point;

/** An unknown copy may be the VM's data, which a restore has to save first. A Node is deleted when it is lost for good. */
const hasNoCopy = (view: PairView, side: PairSide): boolean =>
  evaluateSideCopy(view, side) === "unusable" || side.state.node === undefined;

const markLastResort = ({ action }: SnapshotRequest, view?: PairView): Pick<SnapshotOperation, "isLastResort"> =>
  action === "Restore" && view?.sides.every((side) => hasNoCopy(view, side)) === true ? { isLastResort: true } : {};

/** The task's ID has the operator's time in it, because a requester may reuse an ID. */
const createTask = (
  { id, action }: Pick<SnapshotRequest, "id" | "action">,
  nowMs: number,
): Pick<SnapshotOperation, "task" | "savedAs"> => ({
  task: `${id}/${nowMs}`,
  ...(action === "Restore" ? { savedAs: formatSnapshotName("before-restore", nowMs) } : {}),
});

function findOtherOperation(
  observed: Observed<"previous" | "protectedVm">,
  view: PairView | undefined,
  { action }: SnapshotRequest,
): string | undefined {
  const other = action === "Delete" ? undefined : findExclusiveOperation(observed, view);
  return other === undefined || other.kind === "Snapshot" ? undefined : `${other.message}: try again afterwards`;
}

function findRestoreBlocker(
  observed: Observed,
  view: PairView | undefined,
  { action }: SnapshotRequest,
): string | undefined {
  return view && action === "Restore" ? findRestartBlocker(observed, view) : undefined;
}

function findTargetError({ action, target }: SnapshotRequest, point: number | undefined): string | undefined {
  if (!isSnapshotName(target) && !(isRestoreAction(action) && isPointNumber(target))) {
    return `the name of a snapshot must have ${SNAPSHOT_NAME_HINT}`;
  }
  return (action === "Delete" || action === "Copy") && point === undefined
    ? `there is no snapshot ${target}`
    : undefined;
}

function advance(
  observed: Observed,
  view: PairView | undefined,
  operation: SnapshotOperation | undefined,
  change: Change | undefined,
): SnapshotOperation | undefined {
  if (operation === undefined || view === undefined) {
    return operation;
  }
  const next = { ...operation, ...(change ?? stepOperation({ observed, view, operation })) };
  const since = next.phase === operation.phase ? operation.since : new Date(observed.nowMs).toISOString();
  return omitUndefined({
    ...next,
    since,
    message: next.message.slice(0, SNAPSHOT_MESSAGE_LENGTH_MAX),
  }) as SnapshotOperation;
}

const STOP: Change = { phase: "Stopping", message: "stopping the VM", result: undefined };

const STEPS: Readonly<Record<SnapshotOperation["phase"], (context: Context) => Change>> = {
  Pending: stepPending,
  Stopping: stepStopping,
  Copying: stepCopying,
  Finishing: ({ view }) => (hasStopped(view) ? { phase: "Starting", message: "starting the VM" } : {}),
  Starting: stepStarting,
  Succeeded: () => ({}),
  Failed: () => ({}),
};

/** A restore that outlived a disaster would continue after the failback, and undo all work at the other site. */
function stepOperation(context: Context): Change {
  const { view, operation } = context;
  const courier = findCourier(view);
  return isOperationActive(operation) && courier !== undefined && isSuperseded(courier)
    ? { ...fail("the VM was started at another site"), result: undefined }
    : STEPS[operation.phase](context);
}

function findReport(
  { report }: PairSide,
  { task }: SnapshotOperation,
  step: TaskReport["step"],
): TaskReport | undefined {
  const found = report?.snapshots?.task;
  return found?.id === task && found.step === step ? found : undefined;
}

const fail = (message: string): Change => ({ phase: "Failed", message, savedAs: undefined });

function stepPending(context: Context): Change {
  const { view, operation } = context;
  const isRestore = operation.action === "Restore";
  const reports = (isRestore ? [findOwnerSide(view)] : view.sides).flatMap(
    (side) => findReport(side, operation, "Vault") ?? [],
  );
  const [done, failed] = ["Done", "Failed"].map((wanted) => reports.find(({ state }) => state === wanted));
  if (done !== undefined) {
    return isRestore
      ? { ...STOP, point: operation.point ?? done.point }
      : { phase: "Succeeded", message: done.message, point: done.point };
  }
  const error = failed?.message ?? findVaultBlocker(context.observed, view, operation.action);
  return error === undefined ? (awaitFirstCopy(context) ?? awaitVault(context, reports[0])) : fail(error);
}

/** The first copy of a running VM takes as long as its disks need. A vault that refuses the VM tells only its courier. */
function awaitFirstCopy({ observed, view, operation }: Context): Change | undefined {
  const courier = findCourier(view);
  if (operation.action !== "Take" || courier?.points.length !== 0 || hasStoredPoint(observed) || isPoweredOff(view)) {
    return undefined;
  }
  const { trouble, state } = courier;
  if (trouble?.reason === "Refused") {
    return fail(trouble.message);
  }
  return state === "connecting" ? undefined : { message: describeFirstCopy(courier) };
}

const hasStoredPoint = ({ previous }: Observed): boolean => previous?.disasterRecovery?.newestPoint !== undefined;

const describeFirstCopy = ({ trouble }: Courier): string =>
  trouble?.message ?? "copying all disks to the vault, as only the first snapshot does";

/** The timeout of a first snapshot begins with the end of that copy. */
function findWaitStart({ view, operation: { since } }: Context): string {
  const first = findCourier(view)?.points.at(-1)?.at ?? since;
  return Date.parse(first) > Date.parse(since) ? first : since;
}

/** Half-restored disks need their restore, however long the vault is away. */
function hasTimedOut(context: Context): boolean {
  const { observed, view, operation } = context;
  const isNeeded = operation.action === "Restore" && hasIncompleteOwner(view);
  return hasLasted(findWaitStart(context), TIMEOUT_SECONDS[operation.action], observed) && !isNeeded;
}

const explainAgentWait = (isLate: boolean): string =>
  `waiting for the VM's agents${isLate ? ", which must be running and of the operator's version" : ""}`;

function awaitVault(context: Context, report: TaskReport | undefined): Change {
  const {
    view,
    operation: { action },
  } = context;
  const isLate = hasTimedOut(context);
  const message = report?.message ?? findCourier(view)?.trouble?.message ?? explainAgentWait(isLate);
  if (isLate) {
    return fail(`not done after ${TIMEOUT_SECONDS[action] / 60} minutes: ${message}`);
  }
  // The vault's newest point may lack the last writes of a VM that was powered off.
  return action === "Take" && report !== undefined && isPoweredOff(view) ? STOP : { message };
}

/** The vault may have taken minutes since the request was checked. */
function stepStopping({ observed, view }: Context): Change {
  const blocker = findRestartBlocker(observed, view);
  if (blocker !== undefined) {
    return fail(blocker);
  }
  return hasStopped(view) ? { phase: "Copying", message: "opening the VM's volumes" } : {};
}

const finish = (hasFailed: boolean, message: string): Change => ({
  phase: "Finishing",
  message: "closing the VM's volumes",
  result: { hasFailed, message },
});

/** Only the current owner's report counts: after an override, that of the former one describes disks that will be overwritten. */
function stepCopying(context: Context): Change {
  const { observed, view, operation } = context;
  const owner = findOwnerSide(view);
  const report = findReport(owner, operation, "Disks");
  if (report !== undefined && report.state !== "Working") {
    return {
      ...finish(report.state === "Failed", report.message),
      point: operation.point ?? report.point,
      savedAs: report.savedAs,
    };
  }
  if (findRunningSide(view) !== undefined) {
    // A replica that missed the stop runs the VM. Its writes need a snapshot of their own.
    return operation.action === "Restore"
      ? { ...STOP, ...createTask(operation, observed.nowMs) }
      : { phase: "Pending" };
  }
  return report === undefined || owner.isUnresponsive ? awaitOwner(context, owner) : { message: report.message };
}

function awaitOwner({ observed, operation }: Context, { node, report, isUnresponsive }: PairSide): Change {
  const message = isUnresponsive
    ? `waiting for ${node}; if it is lost, continue on the other node, whose replica may be stale: ${formatForceOwnerCommand(observed.protectedVm.metadata, "NODE")}`
    : (report?.trouble ?? `opening the VM's volumes on ${node}`);
  // A restore never times out here, because its owner may have begun to write.
  return operation.action === "Take" && hasLasted(operation.since, TIMEOUT_SECONDS.Take, observed)
    ? finish(true, `the disks could not be read on ${node}: check the VM's conditions`)
    : { message };
}

function stepStarting(context: Context): Change {
  const { view, operation } = context;
  const { hasFailed = true, message = "" } = operation.result ?? {};
  if (!hasFailed && hasIncompleteOwner(view)) {
    return STOP; // An override has named the replica that was not restored.
  }
  const state = describeSettledState(context);
  return state === undefined
    ? awaitStart(context, message)
    : { phase: hasFailed ? "Failed" : "Succeeded", message: `${message}; ${state}`, result: undefined };
}

const hasIncompleteOwner = (view: PairView): boolean =>
  findRunningSide(view) === undefined && findOwnerSide(view).report?.snapshots?.isIncomplete === true;

function describeSettledState({ observed, view }: Context): string | undefined {
  const running = findRunningSide(view);
  if (running !== undefined) {
    return `the VM runs on ${running.node}`;
  }
  return isStoppedBySpec(observed) || readPower(view).stoppedBy !== undefined ? "the VM stays stopped" : undefined;
}

const awaitStart = ({ observed, view, operation }: Context, message: string): Change =>
  hasLasted(operation.since, START_TIMEOUT_SECONDS, observed) ||
  (operation.result?.hasFailed === true && evaluateSideCopy(view, findOwnerSide(view)) === "unusable")
    ? { phase: "Failed", message: `${message}; the VM has not started: check its conditions`, result: undefined }
    : {};

function planRestoredTask(
  { restoredTask }: SnapshotsStatus,
  operation: SnapshotOperation | undefined,
  view: PairView | undefined,
): string | undefined {
  if (operation?.action === "Restore" && operation.result?.hasFailed === false) {
    return operation.task;
  }
  return view !== undefined && isCurrentStandbyInSync(view) ? undefined : restoredTask;
}

function listItems({ previous, protectedVm }: Observed, view: PairView | undefined): SnapshotsStatus["items"] {
  const lists = (view?.sides ?? []).flatMap(({ report }) => report?.snapshots ?? []);
  const [newest = {}] = lists.toSorted((one, other) => (other.listedAt ?? "").localeCompare(one.listedAt ?? ""));
  const items = newest.listedAt === undefined ? previous?.snapshots?.items : newest.items;
  return protectedVm.spec.disasterRecovery === undefined || items?.length === 0 ? undefined : items;
}

export function listSnapshotEvents(
  before: SnapshotOperation | undefined,
  now: SnapshotOperation | undefined,
): readonly PlannedEvent[] {
  if (now === undefined || isOperationActive(now) || (before?.id === now.id && !isOperationActive(before))) {
    return [];
  }
  const { action, phase, requestedBy } = now;
  const message = requestedBy === undefined ? now.message : `requested by ${requestedBy}: ${now.message}`;
  return phase === "Succeeded"
    ? [{ type: "Normal", reason: DONE_REASONS[action], message }]
    : [{ type: "Warning", reason: isRestoreAction(action) ? "RestoreFailed" : "SnapshotFailed", message }];
}
