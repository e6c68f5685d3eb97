/**
 * Adoption of an existing VirtualMachine as the first side: its template is rewritten (replica-template.ts) and its own
 * VMI runs the guest. An undo patch is stored in an annotation together with the first change, so the VirtualMachine
 * can be restored whatever happens to the operator.
 *
 * It gets `runStrategy: Manual`, because otherwise KubeVirt would restart a lost guest from its own disk. To create a
 * VMI, the strategy is `Once` until the VMI exists.
 *
 * A guest that runs without Twinrun's hook is either migrated first (live protection) or restarted once, with the
 * user's consent.
 */
import { ALLOW_RESTART_ANNOTATION, locationAnnotations } from "../../../api/requests.ts";
import { vmiAnnotations, type VmiShape } from "../../../api/vmi-contract.ts";
import {
  diffJson,
  isJson,
  isSameJson,
  type Json,
  mergeJson,
  parseJsonObject,
  asText,
  asObject,
} from "../../../lib/json-merge.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { isFinal, isTerminating, type VirtualMachine, type Vmi } from "../objects/cluster-objects.ts";
import { type AdoptedSpec, DEFERRED_ANNOTATION, deferEdit, readEditedSpec } from "../guest/deferred-edit.ts";
import type { GuestSource } from "../guest/guest-source.ts";
import { ORIGINAL_ANNOTATION, readUndoPatch } from "../guest/original-spec.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import type { PairView, PairSide } from "../guest/pair-view.ts";
import { type Action, deleteInstance, type Observed, planInstanceEnd } from "../guest/plan-types.ts";
import { findOwnerSide } from "../guest/power-view.ts";
import { buildReplicaTemplate, buildReplicaOptions, type SidePlan, type StalledProblem } from "./side-template.ts";
import { encodeInstance } from "../guest/replica-template.ts";
import { decideIdleStrategy } from "../guest/run-strategy.ts";
import { collapseSpec } from "../objects/spec-expansion.ts";
import { RESIZED_ANNOTATION } from "../guest/resized-spec.ts";
import type { VmSpec } from "../../../api/kube-types.ts";

/** On a VirtualMachine that is not adopted yet: the time since which only the operator starts it. */
const RESERVED_ANNOTATION = "twinrun.dev/held-at";
/** Marks a VirtualMachine that is stopped before it is released; see `planHalt`. */
const HALTED_ANNOTATION = "twinrun.dev/halted";
/** On a stopped VirtualMachine: the fields of the undo patch that `planStoppedRelease` has replaced by Halted. */
const STRATEGY_ANNOTATION = "twinrun.dev/original-strategy";
const SETTLE_MS = 3_000;

/** True for a VMI that was created from the user's original template, without Twinrun's annotations. */
export const isUnmanagedVmi = ({ metadata }: Vmi, guest: string): boolean =>
  metadata.annotations?.[vmiAnnotations.guest] !== guest;

/** Deletes a VMI of the guest. An unmanaged one stays, because it may run the user's VM. */
export const planManagedEnd = (vmi: Vmi | undefined, guest: string, reason: string): readonly Action[] =>
  vmi === undefined || isUnmanagedVmi(vmi, guest) ? [] : planInstanceEnd(vmi, reason);

/** Finds an instance of the VirtualMachine that runs, but not as a side of the guest. */
export function findUnmanagedVmi({ vmis, protectedVm }: Observed, source: GuestSource, guest: string): Vmi | undefined {
  const name = source.virtualMachine?.metadata.name;
  const { namespace } = protectedVm.metadata;
  return vmis.find(
    (vmi) => vmi.metadata.name === name && vmi.metadata.namespace === namespace && isUnmanagedVmi(vmi, guest),
  );
}

export function mayRestart({ protectedVm }: Observed<"protectedVm">): boolean {
  return protectedVm.metadata.annotations?.[ALLOW_RESTART_ANNOTATION] === "true";
}

export function describeRestartNeeded({ metadata }: Vmi): StalledProblem {
  const message =
    `${metadata.name} runs without Twinrun's hook and has to be restarted once: shut it down, or annotate the ` +
    `ProtectedVM with ${ALLOW_RESTART_ANNOTATION}=true`;
  return { reason: "RestartNeeded", message };
}

/**
 * True if the VMI is scheduled and has not terminated. Deleting it would be disruptive, and its volumes are on that node.
 */
export const mayHaveGuest = (vmi: Vmi): boolean => vmi.status?.nodeName !== undefined && !isFinal(vmi);

export type Reservation = SidePlan & { readonly settlesInMs?: number };

/**
 * Reserves a VirtualMachine: from then on only the operator starts it. Before that KubeVirt may choose a node for it and bind its
 * claims there. `waitsFor` is undefined when the claims cannot move any more: a pod that got its node in the last moment is seen only
 * by its claims, a little later. An instance that has no node yet, or has ended, is deleted without asking its owner.
 */
export function planReservation(
  { nowMs }: Observed<"nowMs">,
  { virtualMachine }: GuestSource,
  unmanaged: Vmi | undefined,
): Reservation {
  if (virtualMachine === undefined || (unmanaged !== undefined && mayHaveGuest(unmanaged))) {
    return { actions: [] };
  }
  const { metadata } = virtualMachine;
  const reserving = planAutoStartDisabled(virtualMachine, nowMs);
  if (unmanaged !== undefined) {
    const reason = "it is not running and must be started with Twinrun's hook";
    const deletions = isTerminating(unmanaged)
      ? []
      : [deleteInstance(unmanaged, reason, unmanaged.metadata.resourceVersion)];
    return {
      actions: [...reserving, ...deletions],
      waitsFor: `the deletion of ${unmanaged.metadata.name}, which is not running`,
    };
  }
  if (reserving.length > 0) {
    return { actions: reserving, waitsFor: `VirtualMachine ${metadata.name} to be set to runStrategy Manual` };
  }
  return planSettling(metadata, nowMs);
}

function planSettling({ name, annotations }: VirtualMachine["metadata"], nowMs: number): Reservation {
  const reservedMs = nowMs - Date.parse(annotations?.[RESERVED_ANNOTATION] ?? "");
  return reservedMs >= 0 && reservedMs < SETTLE_MS
    ? { actions: [], waitsFor: `the volume bindings of ${name} to settle`, settlesInMs: SETTLE_MS - reservedMs }
    : { actions: [] };
}

function planAutoStartDisabled(virtualMachine: VirtualMachine, nowMs: number): readonly Action[] {
  const { spec = {} } = virtualMachine;
  const patch = autoStarts(spec) ? planPatch(virtualMachine, omitRunning(spec), "Manual") : undefined;
  const annotations = { [RESERVED_ANNOTATION]: new Date(nowMs).toISOString() };
  // No resourceVersion precondition: it would conflict with KubeVirt, which writes often while it starts a VMI.
  return patch === undefined ? [] : [patchAnyVersion(virtualMachine, mergeJson(patch, { metadata: { annotations } }))];
}

/** Changes nothing but the strategy, so that KubeVirt starts no other instance when the present one ends; empty when that is done. */
export function planManualStrategy(virtualMachine: VirtualMachine): readonly Action[] {
  const unreserve = { metadata: { annotations: { [RESERVED_ANNOTATION]: null } } };
  const patch =
    planPatch(virtualMachine, omitRunning(virtualMachine.spec ?? {}), "Manual") ??
    (isReserved({ virtualMachine }) ? unreserve : undefined);
  return patch === undefined ? [] : [patchAnyVersion(virtualMachine, patch)];
}

export const isReserved = ({ virtualMachine }: Pick<GuestSource, "virtualMachine">): boolean =>
  virtualMachine?.metadata.annotations?.[RESERVED_ANNOTATION] !== undefined;

/** Reserves an adopted VirtualMachine for a new placement. Returns undefined if it is already reserved. */
export function planReservationRenewal({ nowMs }: Observed<"nowMs">, source: GuestSource): Action | undefined {
  const annotations = { [RESERVED_ANNOTATION]: new Date(nowMs).toISOString() };
  return source.virtualMachine === undefined || isReserved(source)
    ? undefined
    : patchAnyVersion(source.virtualMachine, { metadata: { annotations }, spec: { runStrategy: "Manual" } });
}

const autoStarts = (spec: VmSpec): boolean =>
  spec.running === true || ["Always", "RerunOnFailure", "Once"].includes(asText(spec.runStrategy) ?? "");

type Adopted = { readonly side: PairSide; readonly shape: VmiShape | undefined };

/**
 * `shape` is undefined if the VMI exists, in which case no start is requested. The template then gets the shape of the next
 * start, because after `virtctl start` or `restart` KubeVirt creates the VMI without the operator.
 */
export function planAdoptedInstance(context: GuestContext, view: PairView, { side, shape }: Adopted): SidePlan {
  const { virtualMachine } = context.source;
  if (virtualMachine === undefined) {
    return { actions: [] };
  }
  const nextShape = findOwnerSide(view).node === side.node ? "primary" : "standby";
  const encode = (source: GuestSource): AdoptedSpec =>
    encodeAdopted({ ...context, source }, view, { side, shape: shape ?? nextShape });
  const { source, pendingEdit } = context;
  const edited = encode(pendingEdit?.source ?? source).spec;
  const { spec, deferred } =
    shape === undefined || pendingEdit === undefined
      ? { spec: edited, deferred: undefined }
      : deferEdit(edited, encode(source), source.expansion);
  const strategy = shape === undefined ? decideIdleStrategy(virtualMachine, view) : "Once";
  const patch = planPatch(virtualMachine, spec, strategy, deferred);
  return {
    actions: patch === undefined ? [] : [patchVirtualMachine(virtualMachine, patch)],
    waitsFor: `KubeVirt to start VirtualMachine ${virtualMachine.metadata.name}${describeFailure(virtualMachine)}`,
  };
}

/** Returns why KubeVirt cannot create the VMI, such as a quota on their number, as the end of a message. */
function describeFailure({ status }: VirtualMachine): string {
  const message = status?.conditions?.find((each) => each.type === "Failure" && each.status === "True")?.message;
  return message === undefined ? "" : `: ${message}`;
}

/** Patches the VirtualMachine before the unmanaged VMI terminates, so that it is not restarted. */
export function planAdoption(context: GuestContext, view: PairView): readonly Action[] {
  const [first] = view.sides;
  return planAdoptedInstance(context, view, { side: first, shape: undefined }).actions;
}

function encodeAdopted(
  context: GuestContext,
  view: PairView,
  adopted: { side: PairSide; shape: VmiShape },
): AdoptedSpec {
  const { virtualMachine } = context.source;
  const spec: VmSpec = virtualMachine === undefined ? {} : readEditedSpec(virtualMachine);
  const {
    labels,
    annotations,
    spec: instance,
  } = encodeInstance(buildReplicaTemplate(context, view), buildReplicaOptions(adopted, new Map()));
  const template = asObject(spec.template);
  // These maps replace the template's, so that removed keys stay removed.
  const metadata = { ...asObject(template.metadata), labels, annotations };
  const desired = { ...omitRunning(spec), template: { ...template, metadata, spec: instance } };
  return { spec: collapseSpec(desired, spec, context.source.expansion), instance };
}

/** The deprecated field `running` and runStrategy are mutually exclusive. */
const omitRunning = (spec: VmSpec): Json =>
  Object.fromEntries(Object.entries(spec).filter(([field]) => field !== "running"));

function planPatch(
  { spec = {}, metadata }: VirtualMachine,
  desired: Json,
  runStrategy: string,
  deferred?: string,
): Json | undefined {
  const change = diffJson(spec, { ...desired, runStrategy });
  const stored = metadata.annotations ?? {};
  const known = stored[ORIGINAL_ANNOTATION];
  const hasDeferred = stored[DEFERRED_ANNOTATION] === deferred;
  if (known !== undefined && hasDeferred && Object.keys(change).length === 0) {
    return undefined;
  }
  const annotations = {
    ...encodeOriginal(spec, desired, known),
    ...(hasDeferred ? {} : { [DEFERRED_ANNOTATION]: deferred ?? null }),
    ...(stored[RESERVED_ANNOTATION] === undefined ? {} : { [RESERVED_ANNOTATION]: null }),
  };
  return { ...(Object.keys(annotations).length === 0 ? {} : { metadata: { annotations } }), spec: change };
}

/** The patch that undoes the adoption. A later change may touch more fields than the first one; `known` undoes the first one. */
function encodeOriginal(spec: VmSpec, desired: Json, known: string | undefined): Json {
  const undo = known === undefined ? undefined : parseJsonObject(known);
  const before =
    undo === undefined
      ? avoidHalt(spec)
      : withEditedProbe(mergeJson({ ...omitRunning(spec), runStrategy: "Manual" }, undo), spec);
  const original = diffJson({ ...desired, runStrategy: "Manual" }, before);
  return isSameJson(undo, original) ? {} : { [ORIGINAL_ANNOTATION]: JSON.stringify(original) };
}

/** Carries the owner's edit of the liveness probe into `original`. An adopted template has no probe, so any is an edit. */
function withEditedProbe(original: VmSpec, spec: VmSpec): Json {
  const { livenessProbe } = asObject(spec.template?.spec);
  const template = asObject(original.template);
  return livenessProbe === undefined
    ? original
    : { ...original, template: { ...template, spec: { ...asObject(template.spec), livenessProbe } } };
}

/** Turns Halted into Manual: a VM that was stopped at its adoption runs when it is released, and Halted would stop it. */
function avoidHalt(spec: VmSpec): Json {
  const { running, ...others } = spec;
  const wasStopped = running === false || others["runStrategy"] === "Halted";
  return wasStopped ? { ...others, runStrategy: "Manual" } : spec;
}

export const patchVirtualMachine = (virtualMachine: VirtualMachine, patch: Json): Action =>
  patchAnyVersion(virtualMachine, withVersion(patch, virtualMachine.metadata.resourceVersion));

export function patchAnyVersion({ metadata }: VirtualMachine, patch: Json): Action {
  const name = { namespace: metadata.namespace ?? "", name: metadata.name };
  return { tag: "patchObject", kind: "VirtualMachine", name, patch };
}

/** Adds an optimistic concurrency check. After a conflict the patch is planned again. */
function withVersion(patch: Json, resourceVersion: string | undefined): Json {
  return resourceVersion === undefined ? patch : mergeJson(patch, { metadata: { resourceVersion } });
}

/** Prevents KubeVirt from creating another VMI from the adopted template. Returns undefined if no start is pending. */
export function planNoRestart(virtualMachine: VirtualMachine): Action | undefined {
  const isStartPending = virtualMachine.spec?.runStrategy === "Once";
  return isStartPending ? patchVirtualMachine(virtualMachine, { spec: { runStrategy: "Manual" } }) : undefined;
}

function patchUndo(virtualMachine: VirtualMachine, undo: Json, strategy: string | null): Action {
  const annotations = { [ORIGINAL_ANNOTATION]: JSON.stringify(undo), [STRATEGY_ANNOTATION]: strategy };
  return patchVirtualMachine(virtualMachine, { metadata: { annotations } });
}

/** Makes the undo patch of a stopped VM end in Halted, because its original strategy would boot it. Undefined once done. */
export function planStoppedRelease(virtualMachine: VirtualMachine): Action | undefined {
  const undo = readUndoPatch(virtualMachine);
  const strategy = JSON.stringify({ running: undo["running"], runStrategy: undo["runStrategy"] });
  return autoStarts(undo)
    ? patchUndo(virtualMachine, { ...omitRunning(undo), runStrategy: "Halted" }, strategy)
    : undefined;
}

/** Takes {@link planStoppedRelease} back for a VM that was started since, because Halted would stop it. Undefined once done. */
export const planRunningRelease = (virtualMachine: VirtualMachine): Action | undefined =>
  readUndoPatch(virtualMachine)["runStrategy"] === "Halted"
    ? patchUndo(virtualMachine, buildRunningUndo(virtualMachine), null)
    : undefined;

/** Returns the undo patch with the strategy that Halted has replaced in it, or else with Manual. */
function buildRunningUndo(virtualMachine: VirtualMachine): Json {
  const { running, runStrategy = "Manual" } = parseJsonObject(
    virtualMachine.metadata.annotations?.[STRATEGY_ANNOTATION],
  );
  return { ...readUndoPatch(virtualMachine), ...omitUndefined({ running }), runStrategy };
}

/** True once {@link planHalt} has begun. */
export const isMarkedForHalt = ({ virtualMachine }: Observed<"virtualMachine">): boolean =>
  virtualMachine?.metadata.annotations?.[HALTED_ANNOTATION] !== undefined;

/**
 * Halts an adopted VirtualMachine that must not run from its own disks. Returns no actions once done. The halt is
 * written into the undo patch, because its reason is no longer known once the pair is deleted.
 */
export function planHalt(observed: Observed<"findVmi" | "virtualMachine">, reason: string): readonly Action[] {
  const { virtualMachine, findVmi } = observed;
  if (virtualMachine?.metadata.annotations?.[ORIGINAL_ANNOTATION] === undefined) {
    return [];
  }
  const halted = { runStrategy: "Halted" };
  const annotations = {
    [ORIGINAL_ANNOTATION]: JSON.stringify({ ...omitRunning(readUndoPatch(virtualMachine)), ...halted }),
    [HALTED_ANNOTATION]: "true",
  };
  const { namespace = "", name } = virtualMachine.metadata;
  const vmi = findVmi({ namespace, name });
  return [
    ...(isMarkedForHalt(observed)
      ? []
      : [patchVirtualMachine(virtualMachine, { metadata: { annotations }, spec: halted })]),
    ...planInstanceEnd(vmi, reason),
  ];
}

/** Restores the original VirtualMachine and leaves its VMI running. Returns no actions once done. */
export function planVmRestore({ virtualMachine, vmis }: Observed, guest: string): readonly Action[] {
  if (virtualMachine === undefined) {
    return [];
  }
  const { metadata } = virtualMachine;
  const original = metadata.annotations?.[ORIGINAL_ANNOTATION];
  const instance = vmis.find(
    (vmi) => vmi.metadata.name === metadata.name && vmi.metadata.namespace === metadata.namespace,
  );
  const spec = dropTwinrunKeys(decideUndo(virtualMachine, instance, guest));
  const own: readonly Action[] =
    original === undefined
      ? []
      : [
          patchVirtualMachine(virtualMachine, {
            metadata: {
              annotations: {
                [ORIGINAL_ANNOTATION]: null,
                [RESERVED_ANNOTATION]: null,
                [RESIZED_ANNOTATION]: null,
                [DEFERRED_ANNOTATION]: null,
                [HALTED_ANNOTATION]: null,
                [STRATEGY_ANNOTATION]: null,
                [locationAnnotations.node]: null,
                [locationAnnotations.instance]: null,
              },
            },
            spec,
          }),
        ];
  return [...own, ...(instance === undefined ? [] : stripGuestMetadata(instance, guest))];
}

/**
 * Returns the undo patch, changed if it would leave a running VM Halted without a reason. The owner may have applied a manifest with
 * Halted again, or started the VM without Twinrun after {@link planStoppedRelease}. A replica's VMI is no proof of such a start: it
 * may be paused, with no engine left to resume it.
 */
function decideUndo(virtualMachine: VirtualMachine, vmi: Vmi | undefined, guest: string): Json {
  const undo = readUndoPatch(virtualMachine);
  if (vmi === undefined || !mayHaveGuest(vmi) || isTerminating(vmi) || isMarkedForHalt({ virtualMachine })) {
    return undo;
  }
  const isHalted =
    undo["runStrategy"] === undefined
      ? virtualMachine.spec?.runStrategy === "Halted"
      : undo["runStrategy"] === "Halted" && isUnmanagedVmi(vmi, guest);
  return isHalted ? buildRunningUndo(virtualMachine) : undo;
}

/** Drops Twinrun's keys from the undo patch. Users control its annotation, but the operator applies it with its own permissions. */
function dropTwinrunKeys(patch: VmSpec): Json {
  const metadata = asObject(patch.template?.metadata);
  const dropped = Object.entries(metadata).map(([field, values]) => {
    const names = isJson(values) ? Object.keys(values).filter((name) => name.startsWith("twinrun.dev/")) : [];
    return [field, isJson(values) ? { ...values, ...Object.fromEntries(names.map((name) => [name, null])) } : values];
  });
  return dropped.length === 0
    ? patch
    : { ...patch, template: { ...asObject(patch.template), metadata: Object.fromEntries(dropped) as Json } };
}

/** Releases the VMI. Its shape and the hook's label stay: the hook runs again on a migration's target, and has to refuse it. */
function stripGuestMetadata({ metadata }: Vmi, guest: string): readonly Action[] {
  if (metadata.labels?.["twinrun.dev/guest"] !== guest) {
    return [];
  }
  const name = { namespace: metadata.namespace ?? "", name: metadata.name };
  const patch = {
    metadata: { labels: { "twinrun.dev/guest": null }, annotations: { [vmiAnnotations.protectedVm]: null } },
  };
  return [{ tag: "patchObject", kind: "VirtualMachineInstance", name, patch }];
}
