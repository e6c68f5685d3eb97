/**
 * The VirtualMachineInstance of one side. Its agent says what shape of QEMU it waits for (wantedShape in its report), and the
 * operator makes that; before there is a report the first side gets a primary and the other a standby. An instance that ended,
 * or has the wrong shape, is deleted first: its name is needed again.
 *
 * Never because of an agent's silence: an agent that has what it needs, or that is away, asks for nothing. One need is known without
 * it: an agent that is replaced has handed its guests over, and their QEMUs there have ended. A new one takes longer to start than an
 * agent, so it is made meanwhile.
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
    return { actions: [], waitsFor: `the end of ${name}` };
  }
  const failure = findStartFailure(subject.observed.launchers, vmi);
  const why = findReasonToDelete(view, side, { vmi, wanted });
  if (why !== undefined && isFinal(vmi) && isRecent(subject.observed, failure)) {
    return { actions: [], waitsFor: `${name}, which could not start and is made anew soon: ${failure.message}` };
  }
  if (why !== undefined) {
    return { actions: [deleteInstance(vmi, why)], waitsFor: `the end of ${name}: ${why}` };
  }
  const settled = side.isVirtualMachine ? planAdoptedInstance(subject, view, { side, shape: undefined }).actions : [];
  return {
    actions: settled,
    waitsFor: sayProgress(vmi, name, { wanted, failure, rival: findRivalHook(subject) }),
    trouble: storageUnusable(sayMisplacedVolume(subject, side)),
  };
}

/** The pause lets people read why an instance failed, and keeps instances from being made and lost in a tight loop. */
const RETRY_MS = 30_000;

const isRecent = ({ nowMs }: Observed, failure: StartFailure | undefined): failure is StartFailure =>
  failure?.gaveUpAtMs !== undefined && elapsedSince(failure.gaveUpAtMs, nowMs) < RETRY_MS;

/** The image of another hook sidecar, which may take out of the domain what Twinrun's hook puts in. */
function findRivalHook({ observed, source }: Subject): string | undefined {
  const [rival] = listOtherSidecars(source.annotations, observed.settings.hookImage);
  return rival === undefined ? undefined : (readText(rival, "image") ?? "KubeVirt's own");
}

const storageUnusable = (message: string | undefined): Trouble | undefined =>
  message === undefined ? undefined : { reason: "StorageUnusable", message };

/** The shape of which there has to be an instance; undefined when the side needs none, or has what it needs. */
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

/** Only its agent is away, and the guest runs at the other side, protected as soon as it has a standby here. */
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
    return `it has ${vmi.status?.phase === "Failed" ? "failed" : "ended"} and the guest needs another`;
  }
  const startedAs = readShape(vmi);
  const isOther = startedAs !== wanted && isReportNewer(side, vmi);
  return isOther ? `it was started as ${startedAs}, and the guest needs a ${wanted}` : undefined;
}

const readShape = ({ metadata }: Vmi): string => metadata.annotations?.[vmiAnnotations.startedAs] ?? "something else";

/** Why there should be no instance on this node for now. */
function findReasonAgainst(view: PairView, side: PairSide): string | undefined {
  if (side.isEvacuated && runsElsewhere(view, side) && mayLoseStandby(view)) {
    return `${side.node} is drained`;
  }
  const isolation = findIsolation(view.faults, side.node);
  return isolation !== undefined && isGoneOnWithout(view, side)
    ? `${isolation.component} of ${side.node} is isolated`
    : undefined;
}

/** Whether the guest could lose its standby now: it goes on as soon as the quorum has agreed. */
export const mayLoseStandby = (view: PairView): boolean =>
  !isUnderWay(view) && (!view.isInSync || findLack(view.primary?.report) === undefined);

/** The quorum has let the other side go on alone: nobody could take over here. */
const isGoneOnWithout = (view: PairView, side: PairSide): boolean =>
  runsElsewhere(view, side) && view.primary?.report?.state === "alone";

const runsElsewhere = ({ primary }: PairView, side: PairSide): boolean => primary !== undefined && primary !== side;

/** An agent that has not seen this instance yet cannot mean it. */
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
    return wanted === undefined ? undefined : `the agent to take up ${name}${sayRival(rival)}`;
  }
  const problem = unsynchronized ?? failure?.message ?? findProblem(vmi, "PodScheduled");
  return problem === undefined ? `${name}, which is ${phase}` : `${name}: ${problem}`;
}

const sayRival = (rival: string | undefined): string =>
  rival === undefined
    ? ""
    : `; if it does not, hook sidecar ${rival} takes Twinrun's part out of the guest's domain, and has to be removed`;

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
    return nothing; // The condition Stalled says why.
  }
  const hold = findAdmissionHold(subject.observed, view);
  if (hold !== undefined) {
    return hold.tag === "noPod"
      ? { actions: [], waitsFor: "the pod of the first replica" }
      : { actions: [], trouble: { reason: "NodesMissing", message: hold.message } };
  }
  return isLeftAlone(subject, view)
    ? { actions: [], waitsFor: "a person to set failover.reprotect to Automatic, for a side was lost" }
    : undefined;
}

/**
 * With reprotect Manual a lost side is not replaced. A side that changed its place as planned is no lost side. Who deletes the
 * ProtectedVM has decided: the guest can only move back to a side that is there.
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
