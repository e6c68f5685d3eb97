/**
 * A VirtualMachine that is there already becomes the first side: its template gets the twin recipe, and its own instance runs
 * the guest. What is changed in it is remembered in an annotation of its own, as the patch that undoes it, written together
 * with the first change; so the VirtualMachine can be given back whatever became of the operator.
 *
 * `runStrategy: Manual`, for with another one KubeVirt starts a lost guest again from its own disk. To get an instance the
 * strategy is `Once` until there is one.
 *
 * A guest that runs without Twinrun's hook migrates first (live/), or is restarted once. A restart is the owner's to allow.
 */
import { ALLOW_RESTART_ANNOTATION } from "../../../api/requests.ts";
import { vmiAnnotations, type VmiShape } from "../../../api/vmi-contract.ts";
import { diffJson, isJson, isSameJson, type Json, mergeJson, readObject, readText } from "../../../lib/json-merge.ts";
import { isFinal, isGoing, type VirtualMachine, type Vmi } from "../objects/cluster-objects.ts";
import { type GuestSource } from "../guest/guest-source.ts";
import { ORIGINAL_ANNOTATION, parseOriginal } from "../guest/original-spec.ts";
import { type Subject } from "../pair/pair-spec.ts";
import { type PairView, type PairSide } from "../guest/pair-view.ts";
import { type Action, deleteInstance, type Observed } from "../guest/plan-types.ts";
import { encodeRecipe, encodeTwinSide, type SidePlan, type Trouble } from "./side-template.ts";
import { encodeInstance } from "../guest/twin-template.ts";

/** On a VirtualMachine that is not adopted yet: the time from which on only the operator starts it. */
const RESERVED_ANNOTATION = "twinrun.dev/held-at";
/** On a VirtualMachine that is ended before it is given back; see planHalt. */
const HALTED_ANNOTATION = "twinrun.dev/halted";
const SETTLE_MS = 3_000;

/** A stranger is an instance that was made from the VirtualMachine as its owner wrote it, without Twinrun's marks. */
export const isStranger = ({ metadata }: Vmi, guest: string): boolean =>
  metadata.annotations?.[vmiAnnotations.guest] !== guest;

/** Finds an instance of the VirtualMachine that runs, but not as a side of the guest. */
export function findStranger({ vmis, protectedVm }: Observed, source: GuestSource, guest: string): Vmi | undefined {
  const name = source.virtualMachine?.metadata.name;
  const { namespace } = protectedVm.metadata;
  return vmis.find(
    (vmi) => vmi.metadata.name === name && vmi.metadata.namespace === namespace && isStranger(vmi, guest),
  );
}

export function mayRestart({ protectedVm }: Observed): boolean {
  return protectedVm.metadata.annotations?.[ALLOW_RESTART_ANNOTATION] === "true";
}

export function sayRestart({ metadata }: Vmi): Trouble {
  const message =
    `${metadata.name} runs without Twinrun's hook and has to be restarted once: shut it down, or annotate the ` +
    `ProtectedVM with ${ALLOW_RESTART_ANNOTATION}=true`;
  return { reason: "RestartNeeded", message };
}

/**
 * Whether an instance is on a node and has not ended. Somebody would mind the end of such an instance, and its volumes
 * are on that node.
 */
export const mayHaveGuest = (vmi: Vmi): boolean => vmi.status?.nodeName !== undefined && !isFinal(vmi);

export type Reservation = SidePlan & { readonly settlesInMs?: number };

/**
 * Reserves a VirtualMachine: from then on only the operator starts it. Before that KubeVirt may choose a node for it and bind its
 * claims there. `waitsFor` is undefined when the claims cannot move any more: a pod that got its node in the last moment is seen only
 * by its claims, a little later. An instance that has no node yet, or has ended, is deleted without asking its owner.
 */
export function planReservation(
  { nowMs }: Observed,
  { virtualMachine }: GuestSource,
  stranger: Vmi | undefined,
): Reservation {
  if (virtualMachine === undefined || (stranger !== undefined && mayHaveGuest(stranger))) {
    return { actions: [] };
  }
  const { metadata } = virtualMachine;
  const reserving = planStartsReserved(virtualMachine, nowMs);
  if (stranger !== undefined) {
    const why = "it does not run, and is to be started with Twinrun's hook";
    const ends = isGoing(stranger) ? [] : [deleteInstance(stranger, why, stranger.metadata.resourceVersion)];
    return { actions: [...reserving, ...ends], waitsFor: `the end of ${stranger.metadata.name}, which does not run` };
  }
  if (reserving.length > 0) {
    return { actions: reserving, waitsFor: `VirtualMachine ${metadata.name} to be started by nobody else` };
  }
  return planSettling(metadata, nowMs);
}

function planSettling({ name, annotations }: VirtualMachine["metadata"], nowMs: number): Reservation {
  const reservedMs = nowMs - Date.parse(annotations?.[RESERVED_ANNOTATION] ?? "");
  return reservedMs >= 0 && reservedMs < SETTLE_MS
    ? { actions: [], waitsFor: `the volumes of ${name} to stay where they are`, settlesInMs: SETTLE_MS - reservedMs }
    : { actions: [] };
}

function planStartsReserved(virtualMachine: VirtualMachine, nowMs: number): readonly Action[] {
  const { spec = {} } = virtualMachine;
  const patch = startsByItself(spec) ? planPatch(virtualMachine, leaveRunning(spec), "Manual") : undefined;
  const annotations = { [RESERVED_ANNOTATION]: new Date(nowMs).toISOString() };
  // The patch does not name a version, so that it cannot lose against KubeVirt, which writes often while it starts an instance.
  return patch === undefined ? [] : [patchAnyVersion(virtualMachine, mergeJson(patch, { metadata: { annotations } }))];
}

/** Changes nothing but the strategy, so that KubeVirt starts no other instance when the present one ends; empty when that is done. */
export function planHold(virtualMachine: VirtualMachine): readonly Action[] {
  const unreserve = { metadata: { annotations: { [RESERVED_ANNOTATION]: null } } };
  const patch =
    planPatch(virtualMachine, leaveRunning(virtualMachine.spec ?? {}), "Manual") ??
    (isReserved({ virtualMachine }) ? unreserve : undefined);
  return patch === undefined ? [] : [patchAnyVersion(virtualMachine, patch)];
}

export const isReserved = ({ virtualMachine }: Pick<GuestSource, "virtualMachine">): boolean =>
  virtualMachine?.metadata.annotations?.[RESERVED_ANNOTATION] !== undefined;

/** Reserves an adopted VirtualMachine again, so that it can be placed anew; undefined when it is reserved. */
export function planReservationAgain({ nowMs }: Observed, source: GuestSource): Action | undefined {
  const annotations = { [RESERVED_ANNOTATION]: new Date(nowMs).toISOString() };
  return source.virtualMachine === undefined || isReserved(source)
    ? undefined
    : patchAnyVersion(source.virtualMachine, { metadata: { annotations }, spec: { runStrategy: "Manual" } });
}

const startsByItself = (spec: Json): boolean =>
  spec["running"] === true || ["Always", "RerunOnFailure", "Once"].includes(readText(spec, "runStrategy") ?? "");

type Adopted = { readonly side: PairSide; readonly shape: VmiShape | undefined };

/** `shape` is undefined when the instance is there: then the VirtualMachine only has to stay as it is. */
export function planAdoptedInstance(subject: Subject, view: PairView, { side, shape }: Adopted): SidePlan {
  const { virtualMachine } = subject.source;
  if (virtualMachine === undefined) {
    return { actions: [] };
  }
  const startedAs = readText(virtualMachine.spec, "template", "metadata", "annotations", vmiAnnotations.startedAs);
  const kept = startedAs === "standby" ? "standby" : "primary";
  const desired = encodeAdopted(subject, view, { side, shape: shape ?? kept });
  const patch = planPatch(virtualMachine, desired, shape === undefined ? "Manual" : "Once");
  return {
    actions: patch === undefined ? [] : [patchMachine(virtualMachine, patch)],
    waitsFor: `KubeVirt to start VirtualMachine ${virtualMachine.metadata.name}${describeFailure(virtualMachine)}`,
  };
}

/** KubeVirt reports here why it cannot create the VMI, such as a quota on their number. */
function describeFailure({ status }: VirtualMachine): string {
  const message = status?.conditions?.find((each) => each.type === "Failure" && each.status === "True")?.message;
  return message === undefined ? "" : `: ${message}`;
}

/** Changes the VirtualMachine before the foreign instance ends, so that nothing starts that instance again. */
export function planAdoption(subject: Subject, view: PairView): readonly Action[] {
  const [first] = view.sides;
  return planAdoptedInstance(subject, view, { side: first, shape: undefined }).actions;
}

function encodeAdopted(subject: Subject, view: PairView, adopted: { side: PairSide; shape: VmiShape }): Json {
  const spec = subject.source.virtualMachine?.spec ?? {};
  const {
    labels,
    annotations,
    spec: instance,
  } = encodeInstance(encodeRecipe(subject, view), encodeTwinSide(adopted, new Map()));
  const template = readObject(spec, "template");
  // The recipe has everything that the template had, except what it removed.
  const metadata = { ...readObject(template, "metadata"), labels, annotations };
  return { ...leaveRunning(spec), template: { ...template, metadata, spec: instance } };
}

/** The old field `running` cannot stand beside runStrategy. */
const leaveRunning = (spec: Json): Json =>
  Object.fromEntries(Object.entries(spec).filter(([field]) => field !== "running"));

function planPatch({ spec = {}, metadata }: VirtualMachine, desired: Json, runStrategy: string): Json | undefined {
  const change = diffJson(spec, { ...desired, runStrategy });
  const known = metadata.annotations?.[ORIGINAL_ANNOTATION];
  if (known !== undefined && Object.keys(change).length === 0) {
    return undefined;
  }
  const annotations = {
    ...encodeOriginal(spec, desired, known),
    ...(metadata.annotations?.[RESERVED_ANNOTATION] === undefined ? {} : { [RESERVED_ANNOTATION]: null }),
  };
  return { ...(Object.keys(annotations).length === 0 ? {} : { metadata: { annotations } }), spec: change };
}

/** The patch that undoes the adoption. A later change may touch more fields than the first one; `known` undoes the first one. */
function encodeOriginal(spec: Json, desired: Json, known: string | undefined): Json {
  const undo = known === undefined ? undefined : parseOriginal(known);
  const before =
    undo === undefined ? keepRunning(spec) : mergeJson({ ...leaveRunning(spec), runStrategy: "Manual" }, undo);
  const original = diffJson({ ...desired, runStrategy: "Manual" }, before);
  return isSameJson(undo, original) ? {} : { [ORIGINAL_ANNOTATION]: JSON.stringify(original) };
}

/** A VirtualMachine that was stopped runs by the time it is given back. With Halted KubeVirt would end it. */
function keepRunning(spec: Json): Json {
  const { running, ...others } = spec;
  const wasStopped = running === false || others["runStrategy"] === "Halted";
  return wasStopped ? { ...others, runStrategy: "Manual" } : spec;
}

const patchMachine = (machine: VirtualMachine, patch: Json): Action =>
  patchAnyVersion(machine, withVersion(patch, machine.metadata.resourceVersion));

function patchAnyVersion({ metadata }: VirtualMachine, patch: Json): Action {
  const name = { namespace: metadata.namespace ?? "", name: metadata.name };
  return { tag: "patchObject", kind: "VirtualMachine", name, patch };
}

/** A patch that was worked out from an older version is refused, and worked out again. */
function withVersion(patch: Json, resourceVersion: string | undefined): Json {
  return resourceVersion === undefined ? patch : mergeJson(patch, { metadata: { resourceVersion } });
}

/** Prevents KubeVirt from making another instance of the adopted template; undefined when it makes none. */
export function planNoRestart(virtualMachine: VirtualMachine): Action | undefined {
  const isToStart = readText(virtualMachine.spec, "runStrategy") === "Once";
  return isToStart ? patchMachine(virtualMachine, { spec: { runStrategy: "Manual" } }) : undefined;
}

/** Whether {@link planHalt} has begun. */
export const isToBeHalted = ({ virtualMachine }: Observed): boolean =>
  virtualMachine?.metadata.annotations?.[HALTED_ANNOTATION] !== undefined;

/**
 * Ends an adopted VirtualMachine whose guest must not go on from its disks; empty when that is done. It is written into the
 * patch that gives the VirtualMachine back, because the reason is not known any more when the pair is gone.
 */
export function planHalt(observed: Observed, why: string): readonly Action[] {
  const { virtualMachine, findVmi } = observed;
  const original = virtualMachine?.metadata.annotations?.[ORIGINAL_ANNOTATION];
  if (virtualMachine === undefined || original === undefined) {
    return [];
  }
  const halted = { runStrategy: "Halted" };
  const annotations = {
    [ORIGINAL_ANNOTATION]: JSON.stringify({ ...leaveRunning(parseOriginal(original)), ...halted }),
    [HALTED_ANNOTATION]: "true",
  };
  const { namespace = "", name } = virtualMachine.metadata;
  const vmi = findVmi({ namespace, name });
  return [
    ...(isToBeHalted(observed) ? [] : [patchMachine(virtualMachine, { metadata: { annotations }, spec: halted })]),
    ...(vmi === undefined || isGoing(vmi) ? [] : [deleteInstance(vmi, why)]),
  ];
}

/** Gives the VirtualMachine back as it was, its instance still running; undefined when that is done. */
export function planReturn({ virtualMachine, vmis }: Observed, guest: string): readonly Action[] {
  if (virtualMachine === undefined) {
    return [];
  }
  const { metadata } = virtualMachine;
  const original = metadata.annotations?.[ORIGINAL_ANNOTATION];
  const spec = dropMarks(parseOriginal(original));
  const own: readonly Action[] =
    original === undefined
      ? []
      : [
          patchMachine(virtualMachine, {
            metadata: {
              annotations: { [ORIGINAL_ANNOTATION]: null, [RESERVED_ANNOTATION]: null, [HALTED_ANNOTATION]: null },
            },
            spec,
          }),
        ];
  const instance = vmis.find(
    (vmi) => vmi.metadata.name === metadata.name && vmi.metadata.namespace === metadata.namespace,
  );
  return [...own, ...(instance === undefined ? [] : stripMarks(instance, guest))];
}

/** The annotation is in its owner's hands, and we write with rights of our own: nothing in it may make a side of somebody's guest. */
function dropMarks(patch: Json): Json {
  const metadata = readObject(patch, "template", "metadata");
  const dropped = Object.entries(metadata).map(([field, values]) => {
    const names = isJson(values) ? Object.keys(values).filter((name) => name.startsWith("twinrun.dev/")) : [];
    return [field, isJson(values) ? { ...values, ...Object.fromEntries(names.map((name) => [name, null])) } : values];
  });
  return dropped.length === 0
    ? patch
    : { ...patch, template: { ...readObject(patch, "template"), metadata: Object.fromEntries(dropped) as Json } };
}

/** The shape and the hook's label stay: the hook is asked again on the target of a live migration, and has to refuse it. */
function stripMarks({ metadata }: Vmi, guest: string): readonly Action[] {
  if (metadata.labels?.["twinrun.dev/guest"] !== guest) {
    return [];
  }
  const name = { namespace: metadata.namespace ?? "", name: metadata.name };
  const patch = {
    metadata: { labels: { "twinrun.dev/guest": null }, annotations: { [vmiAnnotations.protectedVm]: null } },
  };
  return [{ tag: "patchObject", kind: "VirtualMachineInstance", name, patch }];
}
