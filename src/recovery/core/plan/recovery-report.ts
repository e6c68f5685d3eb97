/** Disaster recovery status of a ProtectedVM: RPO compliance, the list of recovery points, and past violations. */
import { type Condition, isTrue, type ProtectedVmReason } from "../../../api/conditions.ts";
import { type DisasterRecoveryStatus, RECOVERY_ERROR_REASONS } from "../../../api/recovery-schemas.ts";
import { FAILBACK_ANNOTATION } from "../../../api/failback.ts";
import { findRetainedRecovery } from "../../../cluster/core/guest/superseded-guard.ts";
import { type Courier, findCourier, findFailbackSpec, isSuperseded } from "../../../cluster/core/guest/courier-view.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";
import { updateRpoHistory } from "./rpo-history.ts";
import { describeMissingPolicy } from "./snapshot-policy.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { explainStaleReport } from "../../../cluster/core/guest/stale-report.ts";
import { allowsNamespace, type DrPolicy } from "../../../api/dr-policy.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

type RecoveryVerdict = Verdict<ProtectedVmReason["RecoveryPointFresh"]>;

export type RecoveryReport = {
  readonly verdict: RecoveryVerdict;
  /** Undefined while the RPO is unknown. */
  readonly status: DisasterRecoveryStatus | undefined;
  /** The verdict may change after this time, even if nothing else happens. */
  readonly settlesInMs: number | undefined;
};

/**
 * While the other side takes over sending there is briefly no report, and the previous verdict is retained. A healthy
 * verdict is retained this long after the last known point exceeds the RPO, because that report was itself up to a
 * minute old.
 */
const GRACE_MS = 120_000;
/** The reasons that come from courier reports. */
const REPORTED = ["FirstCopy", "Late", ...RECOVERY_ERROR_REASONS] as const;

/** The inputs of the RecoveryPointFresh condition. */
type ReportContext = {
  readonly policy: string;
  readonly objectiveSeconds: number | undefined;
  readonly view: PairView | undefined;
  readonly courier: Courier | undefined;
  /** The last status about the same DRPolicy, and the condition that went with it. */
  readonly previous: DisasterRecoveryStatus | undefined;
  readonly previousCondition: Condition | undefined;
  readonly nowMs: number;
};

/** Undefined for a guest without a DRPolicy. */
export function reportRecovery(observed: Observed, view: PairView | undefined): RecoveryReport | undefined {
  const policy = findRetainedRecovery(observed)?.policy ?? observed.protectedVm.spec.disasterRecovery?.policyRef.name;
  if (policy === undefined) {
    return undefined;
  }
  const context = buildContext(observed, view, policy);
  return findFailbackSpec(observed.pair) === undefined ? reportPoints(observed, context) : reportPause(context);
}

function reportPoints(observed: Observed<"drPolicy" | "pair" | "protectedVm">, context: ReportContext): RecoveryReport {
  const verdict =
    evaluateSuperseded(context) ??
    evaluatePolicy(observed, context) ??
    evaluateFinalPoint(context) ??
    evaluateGuest(context.view) ??
    evaluateFreshness(context) ??
    explainLateness(context);
  const isInGracePeriod = verdict.status === "True" && context.courier?.fresh === undefined;
  return {
    verdict,
    status: encodeStatus(context, verdict),
    settlesInMs: isInGracePeriod ? findTimeLeft(context) : undefined,
  };
}

/** During a failback the courier's points do not belong to the DRPolicy. */
function reportPause(context: ReportContext): RecoveryReport {
  const message = `no points are sent by DRPolicy ${context.policy} since the VM's failback started`;
  const verdict = { status: "Unknown", reason: "NotReported", message } as const;
  return { verdict, status: encodeStatus({ ...context, courier: undefined }, verdict), settlesInMs: undefined };
}

function buildContext(observed: Observed, view: PairView | undefined, policy: string): ReportContext {
  const { drPolicy, previous, nowMs } = observed;
  const last = previous?.disasterRecovery;
  const isSame = last?.policy === policy;
  return {
    policy,
    objectiveSeconds: drPolicy?.spec.recoveryPointObjectiveSeconds ?? readKnownRpo(view),
    view,
    courier: findCurrentCourier(view, observed),
    previous: isSame ? last : undefined,
    previousCondition: isSame ? previous?.conditions?.find(({ type }) => type === "RecoveryPointFresh") : undefined,
    nowMs,
  };
}

/** A stale report says nothing about the age of the points, but a superseded VM remains superseded. */
function findCurrentCourier(view: PairView | undefined, observed: Observed): Courier | undefined {
  const courier = findCourier(view);
  return courier !== undefined && (isSuperseded(courier) || explainStaleReport(view, observed) === undefined)
    ? courier
    : undefined;
}

const readKnownRpo = (view: PairView | undefined): number | undefined => view?.pair.spec.recovery?.objectiveSeconds;

/** The time for which the last known point still counts as fresh; undefined if it does not. */
function findTimeLeft({ previous, previousCondition, nowMs }: ReportContext): number | undefined {
  if (previous?.newestPoint === undefined || previousCondition?.status !== "True") {
    return undefined;
  }
  const leftMs = 1_000 * previous.objectiveSeconds + GRACE_MS - elapsedSince(Date.parse(previous.newestPoint), nowMs);
  return leftMs > 0 ? leftMs : undefined;
}

function evaluateSuperseded({ courier, view }: ReportContext): RecoveryVerdict | undefined {
  if (courier === undefined || !isSuperseded(courier)) {
    return undefined;
  }
  const failback = findFailbackMessage(view);
  if (failback !== undefined) {
    return { status: "False", reason: "Superseded", message: `the VM is failing back from another site: ${failback}` };
  }
  const message =
    `another site runs the VM, so no more points are sent: ${courier.trouble?.message ?? ""}; there, ` +
    "twinrun vault failback or kubectl twinrun recovery failback brings it back; to resume here without its changes, " +
    "run twinrun vault stop --give-back, unless a failback has started; if the vault is lost and the VM runs nowhere else, " +
    `annotate it with ${FAILBACK_ANNOTATION}=abandon and remove spec.disasterRecovery`;
  return { status: "False", reason: "Superseded", message };
}

/** The message of the side whose disks are being restored. The other side only knows that the guest is superseded. */
function findFailbackMessage(view: PairView | undefined): string | undefined {
  const couriers = (view?.sides ?? []).flatMap(({ report, isUnresponsive }) =>
    isUnresponsive ? [] : (report?.courier ?? []),
  );
  return couriers.find((courier) => isSuperseded(courier) && courier.state === "copying")?.trouble?.message;
}

/** Once the agents have a recovery spec they keep sending, whatever happens to the credentials. */
function evaluatePolicy(
  { drPolicy, pair, protectedVm }: Observed<"drPolicy" | "pair" | "protectedVm">,
  { policy }: ReportContext,
): RecoveryVerdict | undefined {
  if (drPolicy === undefined) {
    return { status: "False", reason: "PolicyNotFound", message: describeMissingPolicy(policy) };
  }
  return pair?.spec.recovery?.policy === policy
    ? undefined
    : evaluateFirstUse(drPolicy, protectedVm.metadata.namespace);
}

function evaluateFirstUse(drPolicy: DrPolicy, namespace = ""): RecoveryVerdict | undefined {
  const policy = drPolicy.metadata.name;
  if (!allowsNamespace(drPolicy, namespace)) {
    const message = `DRPolicy ${policy} does not allow namespace ${namespace}: have an administrator add it to spec.allowedNamespaces, or name another policy`;
    return { status: "False", reason: "PolicyNotAllowed", message };
  }
  const { conditions = [] } = drPolicy.status ?? {};
  if (isTrue(conditions, "Ready")) {
    return undefined;
  }
  const stalled = conditions.find(({ type, status }) => type === "Stalled" && status === "True");
  const detail = stalled === undefined ? "" : `: ${stalled.message}`;
  return { status: "False", reason: "PolicyNotReady", message: `DRPolicy ${policy} cannot be used yet${detail}` };
}

/** Undefined unless the VM is shut down and its last writes have not reached the vault. */
function evaluateFinalPoint({ view }: ReportContext): RecoveryVerdict | undefined {
  const sides = view?.hasShutDown === true ? view.sides.filter(({ isUnresponsive }) => !isUnresponsive) : [];
  const couriers = sides.flatMap(({ report }) => report?.courier ?? []);
  const problem = couriers.find((courier) => courier.trouble !== undefined)?.trouble;
  const summary = "the VM is shut down, and the vault lacks its last writes";
  if (problem !== undefined) {
    return { status: "False", reason: problem.reason, message: `${summary}: ${problem.message}` };
  }
  return couriers.some(({ state }) => state === "copying" || state === "comparing")
    ? { status: "Unknown", reason: "NotRunning", message: `${summary}; they are being sent` }
    : undefined;
}

function evaluateGuest(view: PairView | undefined): RecoveryVerdict | undefined {
  if (view !== undefined && !view.isNew && !view.hasShutDown) {
    return undefined;
  }
  const message = view?.hasShutDown === true ? "the VM is shut down" : "the VM is not running yet";
  return { status: "Unknown", reason: "NotRunning", message: `${message}, so no recovery points are taken` };
}

/** Undefined if the newest point is too old, or there is none. */
function evaluateFreshness(context: ReportContext): RecoveryVerdict | undefined {
  const { view, courier, objectiveSeconds = 0, previousCondition } = context;
  if (courier?.fresh ?? findTimeLeft(context) !== undefined) {
    const message = `the newest recovery point is no older than ${objectiveSeconds} s${formatMissingManifest(view)}`;
    return { status: "True", reason: "Fresh", message };
  }
  if (courier !== undefined && !isStarting(courier)) {
    return undefined;
  }
  const reason = REPORTED.find((each) => each === previousCondition?.reason);
  return previousCondition === undefined || reason === undefined
    ? { status: "Unknown", reason: "NotReported", message: "no agent reports on the recovery points yet" }
    : { status: previousCondition.status, reason, message: previousCondition.message };
}

const isStarting = ({ state, trouble }: Courier): boolean => state === "connecting" && trouble === undefined;

function explainLateness({ courier, previous, objectiveSeconds = 0 }: ReportContext): RecoveryVerdict {
  const isFirst = previous?.newestPoint === undefined && courier?.state !== "current";
  const summary = isFirst
    ? "there is no recovery point yet"
    : `the newest recovery point is older than ${objectiveSeconds} s`;
  if (courier?.trouble !== undefined) {
    const { reason, message } = courier.trouble;
    return { status: "False", reason, message: `${summary}: ${message}` };
  }
  return isFirst
    ? { status: "False", reason: "FirstCopy", message: `${summary}: the initial copy is in progress` }
    : { status: "False", reason: "Late", message: `${summary}; the next one is in progress` };
}

const formatMissingManifest = (view: PairView | undefined): string =>
  view?.pair.spec.recovery === undefined || view.pair.spec.recovery.guest.manifest !== undefined
    ? ""
    : "; the VirtualMachine is too large to be stored with it, so keep its manifest elsewhere";

function encodeStatus(context: ReportContext, { status, reason }: RecoveryVerdict): DisasterRecoveryStatus | undefined {
  const { policy, objectiveSeconds, courier, previous, nowMs } = context;
  if (objectiveSeconds === undefined) {
    return undefined;
  }
  const points = listPoints(courier, previous);
  const newestPoint = points[0]?.at;
  return {
    policy,
    objectiveSeconds,
    backlogBytes: courier?.backlogBytes ?? previous?.backlogBytes,
    ...findConsistencyFailures(courier, previous),
    ...findVaultHealth(courier, previous),
    ...(points.length === 0 ? {} : { newestPoint, ageSeconds: findAge(courier, previous), points: [...points] }),
    ...updateRpoHistory(previous, { isFresh: status === "True", reason, newestPoint, objectiveSeconds, nowMs }),
  };
}

const findAge = (courier: Courier | undefined, previous: DisasterRecoveryStatus | undefined): number | undefined =>
  courier?.ageSeconds ?? previous?.ageSeconds;

/** Failed freezes and group snapshots. A courier that has just started has not attempted any yet. */
function findConsistencyFailures(
  courier: Courier | undefined,
  previous: DisasterRecoveryStatus | undefined,
): Pick<DisasterRecoveryStatus, "notFrozen" | "notTogether"> {
  const { notFrozen, notTogether } = (courier === undefined || isStarting(courier) ? previous : courier) ?? {};
  return {
    ...omitUndefined({ notFrozen, notTogether }),
  };
}

/** Before the vault's `welcome` a courier lists no points, even if some exist. */
const hasVaultData = (courier: Courier | undefined): courier is Courier =>
  courier !== undefined && (courier.points.length > 0 || (courier.state !== "connecting" && !isSuperseded(courier)));

function listPoints(courier: Courier | undefined, previous: DisasterRecoveryStatus | undefined): Courier["points"] {
  return hasVaultData(courier) ? courier.points : (previous?.points ?? []);
}

function findVaultHealth(
  courier: Courier | undefined,
  previous: DisasterRecoveryStatus | undefined,
): Pick<DisasterRecoveryStatus, "lastTest" | "fullInDays"> {
  const { lastTest, fullInDays } = (hasVaultData(courier) ? courier : previous) ?? {};
  return { ...omitUndefined({ lastTest, fullInDays }) };
}
