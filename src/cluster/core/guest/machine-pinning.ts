/**
 * Machine pinning: every new VMI of a guest reproduces the machine that runs, whatever KubeVirt would build today and however the
 * template was edited. The pin has the template from which the guest was started (pinned-template.ts), and the description of the
 * primary's domain, which the hook applies (api/running-machine.ts).
 *
 * A stop releases the pin. A boot after a fault does not: the other side may still have a QEMU, and a failover must not change the
 * guest's hardware or networks.
 */
import { type MachinePin, parsePin } from "../../../api/pinned-machine.ts";
import { MACHINE_DIFFERS_MESSAGE, parseRunningMachine, RunningMachineFailure } from "../../../api/running-machine.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { type Json, mergeJson, readObjects, readText } from "../../../lib/json-merge.ts";
import { findCondition, isFinal } from "../objects/cluster-objects.ts";
import type { GuestNotes } from "../objects/guest-notes.ts";
import { awaitsResume } from "../objects/vm-identity.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { buildReplicaOptions, buildReplicaTemplate } from "../sides/side-template.ts";
import { DEFERRED_MARK } from "./deferred-edit.ts";
import type { GuestSource } from "./guest-source.ts";
import { chooseNextMachine } from "./next-machine.ts";
import { findPairTsc } from "./pair-tsc.ts";
import type { PairSide, PairView } from "./pair-view.ts";
import {
  adoptRunningNetworks,
  applyPinnedTemplate,
  extractPinnedTemplate,
  listTemplateEdits,
} from "./pinned-template.ts";
import { findOwnerSide, findRunningSide, hasLiveInstance, hasStopped } from "./power-view.ts";
import { type EncodedInstance, encodeInstance } from "./replica-template.ts";

/** An edit that waits for the guest's next start. */
export type PendingEdit = { readonly source: GuestSource; readonly fields: readonly string[] };

/** Replaces the source of `context` with that of the machine that runs. */
export function pinContext(context: GuestContext, view: PairView | undefined): GuestContext {
  const current = { ...context, source: pinRunningMachine(context.source, view?.notes.running) };
  if (view === undefined) {
    return current;
  }
  const pin = decidePin(current, view);
  const source = withDescription(current.source, pin.description ?? view.notes.running?.description);
  const pinned = pin.template === undefined ? source : applyPinnedTemplate(source, pin.template);
  // What Twinrun sets in every replica is no edit, although an adopted template gets it and a reapplied manifest removes it.
  const encode = (each: GuestSource): EncodedInstance =>
    encodeInstance(
      buildReplicaTemplate({ ...context, source: each }, view),
      buildReplicaOptions({ side: view.sides[0], shape: "primary" }, new Map()),
    );
  const fields = listTemplateEdits(encode(pinned), encode(source));
  return fields.length === 0
    ? { ...context, source, pin }
    : { ...context, source: pinned, pin, pendingEdit: { source, fields } };
}

function decidePin(context: GuestContext, view: PairView): MachinePin {
  const running = findRunningSide(view);
  // A backup may be restored to other nodes and networks.
  const isRestored = running === undefined && awaitsResume(view.pair, context.observed.protectedVm.metadata);
  const stored = hasStopped(view) || hasNoQemu(view) || isRestored ? {} : parsePin(view.pair.metadata.annotations);
  return {
    template: decideTemplate(context, view, stored),
    isAssumed: stored.isAssumed ?? ((stored.template === undefined && running !== undefined) || undefined),
    hasRun: stored.hasRun ?? (running !== undefined || undefined),
    ...decideHardware(stored, running),
  };
}

function decideTemplate({ source, identity }: GuestContext, view: PairView, stored: MachinePin): Json | undefined {
  const running = findRunningSide(view);
  const retained = isTemplateFixed(view, stored) ? stored.template : undefined;
  const template = retained ?? extractPinnedTemplate(source);
  return template === undefined || (retained !== undefined && stored.hasRun === true)
    ? template
    : adoptRunningNetworks(template, running?.vmi, identity.namespace);
}

function isTemplateFixed(view: PairView, { hasRun, isAssumed }: MachinePin): boolean {
  const hasBegun = hasRun === true || findRunningSide(view) !== undefined || hasLiveInstance(findOwnerSide(view));
  // The owner must be able to revert an edit that is older than the pin.
  return hasBegun && !(isAssumed === true && view.sides.some(isRefusedByHook));
}

const isRefusedByHook = ({ vmi }: PairSide): boolean =>
  vmi !== undefined && findCondition(vmi, "Synchronized")?.message?.includes(MACHINE_DIFFERS_MESSAGE) === true;

/** The pin follows the primary, because a newer libvirt describes the same machine in more detail. */
function decideHardware(stored: MachinePin, running: PairSide | undefined): Pick<MachinePin, "digest" | "description"> {
  const { digest, description } = running?.report?.machine ?? {};
  return digest !== stored.digest && description !== undefined && isValidDescription(description)
    ? { digest, description }
    : { digest: stored.digest, description: stored.description };
}

/** The text comes from a tenant's pod. */
function isValidDescription(text: string): boolean {
  try {
    parseRunningMachine(text);
    return true;
  } catch (error) {
    if (error instanceof RunningMachineFailure) {
      return false;
    }
    throw error;
  }
}

/** An adopted template may carry the annotations of an earlier pass. */
function withDescription(source: GuestSource, description: string | undefined): GuestSource {
  const { runningMachine } = vmiAnnotations;
  const others = Object.entries(source.annotations).filter(
    ([name]) => name !== runningMachine && name !== DEFERRED_MARK,
  );
  const own = description === undefined ? [] : [[runningMachine, description] as const];
  return { ...source, annotations: Object.fromEntries([...others, ...own]) };
}

/** Applies the identity and description of a guest that was started without Twinrun, and protected live. */
export function pinRunningMachine(source: GuestSource, running: GuestNotes["running"]): GuestSource {
  if (running === undefined) {
    return withDescription(source, undefined);
  }
  const { description, macs, uuid, serial } = running;
  const interfaces = readObjects(source.spec, "domain", "devices", "interfaces").map((device) =>
    mergeJson(device, { macAddress: readText(macs, readText(device, "name") ?? "") }),
  );
  const devices = interfaces.length === 0 ? undefined : { interfaces };
  return {
    ...withDescription(source, description),
    spec: mergeJson(source.spec, { domain: { firmware: { uuid, serial }, devices } }),
  };
}

/** After a shutdown, selects the machine again. */
export function planMachineNotes(source: GuestSource, view: PairView): Pick<GuestNotes, "machine" | "running"> {
  const { running } = view.notes;
  const machine = { ...view.notes.machine, tscFrequency: hasNoQemu(view) ? undefined : findPairTsc(view) };
  const [first, second] = view.sides.map(({ state }) => state.node);
  if (!hasNoQemu(view) || first === undefined || second === undefined) {
    return { machine, running };
  }
  const choice = chooseNextMachine(source, machine, [first, second]);
  return choice.tag === "chosen" ? { machine: choice.machine, running: running && {} } : { machine, running };
}

/** A VMI that a side has requested may still be created from the previous notes in this pass. */
const hasNoQemu = ({ hasShutDown, sides }: PairView): boolean =>
  hasShutDown &&
  sides.every(({ vmi, report }) => (vmi === undefined || isFinal(vmi)) && report?.wantedShape === undefined);
