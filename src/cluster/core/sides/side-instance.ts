/**
 * VMI lifecycle of one side. The agent requests a QEMU shape (wantedShape in its report) and the operator creates it.
 * Before any report, the first side gets a primary and the other a standby. A VMI that has terminated or has the wrong
 * shape is deleted first, because its name is reused.
 *
 * Without a request nothing is done, with one exception. An agent that is being replaced has handed its guests over,
 * and their QEMUs have exited. A new QEMU takes longer to start than an agent, so it is created in the meantime.
 */
import { vmiAnnotations, type VmiShape } from "../../../api/vmi-contract.ts";
import { planAdoptedInstance } from "./adoption.ts";
import { findCondition, isFinal, isGoing, type Vmi, type VmiCondition } from "../objects/cluster-objects.ts";
import { listOtherSidecars } from "../objects/hook-sidecars.ts";
import { planFailedFetch } from "./failed-fetch.ts";
import { findStartFailure, type StartFailure } from "./start-failure.ts";
import { readText } from "../../../lib/json-merge.ts";
import { findIsolation } from "../faults/component-faults.ts";
import { sideName } from "../../../api/guest-names.ts";
import { findLack } from "../objects/hand-over-needs.ts";
import { type Subject } from "../pair/pair-spec.ts";
import { isUnderWay, type PairView, peerOf, type PairSide } from "../guest/pair-view.ts";
import { findTscMismatch } from "../guest/pair-tsc.ts";
import { type Action, deleteInstance, type Observed } from "../guest/plan-types.ts";
import { listReferences } from "../objects/references.ts";
import { encodeRecipe, encodeTwinSide, type Missing, type SidePlan, type Trouble } from "./side-template.ts";
import { findStartHold } from "../pair/start-order.ts";
import { PLANNED } from "../faults/takeover-track.ts";
import { encodeMarks, encodeVmi } from "../guest/twin-template.ts";
import { findLostVolume } from "./owner-volumes.ts";
import { sayMisplacedVolume } from "./rebound-volume.ts";
import { planVolumes } from "./volumes.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { findAdmissionHold } from "../pair/pair-admission.ts";

const nothing: SidePlan = { actions: [] };

export const planSideInstance = (subject: Subject, view: PairView, side: PairSide): SidePlan =>
  planFailedFetch(subject.observed, view, side) ?? planInstance(subject, view, side);

function planInstance(subject: Subject, view: PairView, side: PairSide): SidePlan {
  const { vmi } = side;
  const wanted = decideShape(view, side);
  if (vmi === undefined) {
    return wanted === undefined ? nothing : planMissing(subject, view, { side, shape: wanted });
  }
  const name = `VirtualMachineInstance ${side.vmiName.namespace}/${side.vmiName.name}`;
  if (isGoing(vmi)) {
    return { actions: [], waitsFor: `the deletion of ${name}` };
  }
  const failure = findStartFailure(subject.observed.launchers, vmi);
  const why = findReasonToDelete(view, side, { vmi, wanted });
  if (why !== undefined && isFinal(vmi) && isRecent(subject.observed, failure)) {
    return { actions: [], waitsFor: `${name}, which could not start and will be recreated: ${failure.message}` };
  }
  if (why !== undefined) {
    return { actions: [deleteInstance(vmi, why)], waitsFor: `the deletion of ${name}: ${why}` };
  }
  const settled = side.isVirtualMachine ? planAdoptedInstance(subject, view, { side, shape: undefined }).actions : [];
  return {
    actions: settled,
    waitsFor: sayProgress(vmi, name, { wanted, failure, rival: findRivalHook(subject) }),
    trouble: storageUnusable(sayMisplacedVolume(subject, side)),
  };
}

/** This backoff lets users see why a VMI failed, and prevents a tight crash loop. */
const RETRY_MS = 30_000;

const isRecent = ({ nowMs }: Observed, failure: StartFailure | undefined): failure is StartFailure =>
  failure?.gaveUpAtMs !== undefined && elapsedSince(failure.gaveUpAtMs, nowMs) < RETRY_MS;

/** Finds the image of another hook sidecar, which might undo Twinrun's domain edit. */
function findRivalHook({ observed, source }: Subject): string | undefined {
  const [rival] = listOtherSidecars(source.annotations, observed.settings.hookImage);
  return rival === undefined ? undefined : (readText(rival, "image") ?? "KubeVirt's own");
}

const storageUnusable = (message: string | undefined): Trouble | undefined =>
  message === undefined ? undefined : { reason: "StorageUnusable", message };

/** Returns the shape of the VMI that the side needs, or undefined if it needs no new one. */
function decideShape(view: PairView, side: PairSide): VmiShape | undefined {
  const { pair, isNew, hasEnded } = view;
  if (side.report?.wantedShape !== undefined || hasEnded) {
    return side.report?.wantedShape;
  }
  if (isNew) {
    return side.node === pair.spec.roles.primary ? "primary" : "standby";
  }
  return hasLostAgent(view, side) && (side.vmi === undefined || isFinal(side.vmi)) ? "standby" : undefined;
}

/** True if only this side's agent is unavailable, and the guest runs on the other side. */
const hasLostAgent = (view: PairView, side: PairSide): boolean =>
  side.state.lacksAgent && runsElsewhere(view, side) && view.primary?.report?.role === "primary";

type Present = { readonly vmi: Vmi; readonly wanted: VmiShape | undefined };

function findReasonToDelete(view: PairView, side: PairSide, { vmi, wanted }: Present): string | undefined {
  const unwanted =
    findReasonAgainst(view, side) ?? (isGoneOnWithout(view, side) ? findTscMismatch(view, side) : undefined);
  if (unwanted !== undefined || wanted === undefined) {
    return unwanted;
  }
  if (isFinal(vmi)) {
    return `it has ${vmi.status?.phase === "Failed" ? "failed" : "stopped"} and must be replaced`;
  }
  const startedAs = readShape(vmi);
  const isOther = startedAs !== wanted && isReportNewer(side, vmi);
  return isOther ? `it was started as ${startedAs}, but the VM needs a ${wanted}` : undefined;
}

const readShape = ({ metadata }: Vmi): string => metadata.annotations?.[vmiAnnotations.startedAs] ?? "something else";

/** Returns the reason why this node should have no VMI for now. */
function findReasonAgainst(view: PairView, side: PairSide): string | undefined {
  if (side.isEvacuated && runsElsewhere(view, side) && mayLoseStandby(view)) {
    return `${side.node} is being drained`;
  }
  const isolation = findIsolation(view.faults, side.node);
  return isolation !== undefined && isGoneOnWithout(view, side)
    ? `${isolation.component} of ${side.node} is isolated`
    : undefined;
}

/** True if the standby can be removed now. The guest resumes as soon as the quorum agrees. */
export const mayLoseStandby = (view: PairView): boolean =>
  !isUnderWay(view) && (!view.isInSync || findLack(view.primary?.report) === undefined);

/** True once the quorum lets the other side run alone, so that this side cannot take over. */
const isGoneOnWithout = (view: PairView, side: PairSide): boolean =>
  runsElsewhere(view, side) && view.primary?.report?.state === "alone";

const runsElsewhere = ({ primary }: PairView, side: PairSide): boolean => primary !== undefined && primary !== side;

/** A report from before the VMI was created cannot refer to it. */
function isReportNewer({ report }: PairSide, { metadata }: Vmi): boolean {
  const isPrimary = report?.role === "primary";
  return (
    !isPrimary && report !== undefined && Date.parse(report.reportedAt) >= Date.parse(metadata.creationTimestamp ?? "")
  );
}

type Progress = {
  readonly wanted: VmiShape | undefined;
  readonly failure: StartFailure | undefined;
  readonly rival: string | undefined;
};

function sayProgress(vmi: Vmi, name: string, { wanted, failure, rival }: Progress): string | undefined {
  const phase = vmi.status?.phase ?? "Pending";
  const unsynchronized = findProblem(vmi, "Synchronized");
  if (phase === "Running" && unsynchronized === undefined) {
    return wanted === undefined ? undefined : `the agent to attach to ${name}${sayRival(rival)}`;
  }
  const problem = unsynchronized ?? failure?.message ?? findProblem(vmi, "PodScheduled");
  return problem === undefined ? `${name}, which is ${phase}` : `${name}: ${problem}`;
}

const sayRival = (rival: string | undefined): string =>
  rival === undefined
    ? ""
    : `; if it does not, hook sidecar ${rival} drops Twinrun's changes to the domain XML and must be removed`;

function findProblem(vmi: Vmi, type: VmiCondition["type"]): string | undefined {
  const condition = findCondition(vmi, type);
  return condition?.status === "False" && condition.message !== "" ? condition.message : undefined;
}

function planMissing(subject: Subject, view: PairView, missing: Missing): SidePlan {
  const { side, shape } = missing;
  if (side.state.obstacle !== undefined && !hasLostAgent(view, side)) {
    return { actions: [], waitsFor: `node ${side.node}: ${side.state.obstacle}` };
  }
  const idle = findReasonNotToCreate(subject, view, missing);
  if (idle !== undefined) {
    return idle;
  }
  const { source, identity } = subject;
  const input = { source, identity, side, peer: peerOf(view, side), unfetched: view.notes.unfetched };
  const { actions, waitsFor, trouble, sources } = planVolumes(subject.observed, input);
  if (waitsFor !== undefined || trouble !== undefined) {
    return { actions, waitsFor, trouble: storageUnusable(trouble) };
  }
  const hold = shape === "primary" ? findStartHold(subject.observed, view) : undefined;
  if (hold !== undefined) {
    return { actions, waitsFor: hold };
  }
  if (side.isVirtualMachine) {
    return planAdoptedInstance(subject, view, missing);
  }
  const twin = encodeTwinSide({ side, shape }, sources);
  const object = encodeVmi(encodeRecipe(subject, view), twin);
  return {
    actions: [...actions, ...copyReferences(subject, side), { tag: "createObject", object }],
    waitsFor: `VirtualMachineInstance ${twin.vmi.namespace}/${twin.vmi.name}`,
  };
}

const findReasonNotToCreate = (subject: Subject, view: PairView, { side, shape }: Missing): SidePlan | undefined =>
  (shape === "standby" ? findReasonForNone : findReasonNotToBoot)(subject, view, side) ??
  findRefusedSidecar(subject, side);

/** In the shared namespace a tenant's container would run beside other tenants' replicas, outside its own policies. */
function findRefusedSidecar({ observed, source, identity }: Subject, { vmiName }: PairSide): SidePlan | undefined {
  const { hookImage, allowedSidecarImages: allowed } = observed.settings;
  if (vmiName.namespace === identity.namespace || allowed.includes("*")) {
    return undefined;
  }
  const refused = listOtherSidecars(source.annotations, hookImage)
    .map((sidecar) => readText(sidecar, "image") ?? "")
    .find((image) => !allowed.includes(image));
  const message =
    `the hook sidecar with image "${refused ?? ""}" may not run in the shared namespace ${vmiName.namespace}: ` +
    "remove it, or add the image to the chart value hook.allowedSidecarImages";
  return refused === undefined ? undefined : { actions: [], trouble: { reason: "NotProtectable", message } };
}

function findReasonNotToBoot(subject: Subject, view: PairView, side: PairSide): SidePlan | undefined {
  const message = findLostVolume(subject, view, side);
  return message === undefined ? undefined : { actions: [], trouble: { reason: "VolumeLost", message } };
}

function findReasonForNone(subject: Subject, view: PairView, side: PairSide): SidePlan | undefined {
  if (findIsolation(view.faults, side.node) !== undefined) {
    return nothing; // The Stalled condition gives the reason.
  }
  const hold = findAdmissionHold(subject.observed, view);
  if (hold !== undefined) {
    return hold.tag === "noPod"
      ? { actions: [], waitsFor: "the pod of the first replica" }
      : { actions: [], trouble: { reason: "NodesMissing", message: hold.message } };
  }
  return isLeftAlone(subject, view)
    ? { actions: [], waitsFor: "failover.reprotect to be set to Automatic, because a replica was lost" }
    : undefined;
}

/**
 * With reprotect Manual, a lost side is not replaced. A switchover does not count as a loss. Deleting the ProtectedVM
 * overrides this, because the guest needs a side to move back to.
 */
function isLeftAlone({ observed }: Subject, { notes, primary, term }: PairView): boolean {
  const takeover = primary?.report?.lastTakeover;
  const wasLost = notes.inSyncTerm === term || (takeover?.term === term && takeover.cause !== PLANNED);
  const { protectedVm } = observed;
  return protectedVm.spec.failover.reprotect === "Manual" && !isGoing(protectedVm) && term > 0 && wasLost;
}

function copyReferences({ source, identity }: Subject, side: PairSide): readonly Action[] {
  if (side.vmiName.namespace === identity.namespace) {
    return [];
  }
  return listReferences(source.spec).map(({ kind, name }) => ({
    tag: "copyReference",
    kind,
    source: { namespace: identity.namespace, name },
    target: { namespace: side.vmiName.namespace, name: sideName(name, side.mark) },
    metadata: encodeMarks(identity),
  }));
}
