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
import { distinctSideName } from "../../../api/guest-names.ts";
import { type Json, mergeJson, asObjects } from "../../../lib/json-merge.ts";
import { claimNameOf, type GuestSource, listClaimVolumes, findAnySource } from "../guest/guest-source.ts";
import { hasNoQemu, pinRunningMachine, withDescription } from "../guest/machine-pinning.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import {
  adoptRunningNetworks,
  applyPinnedTemplate,
  extractPinnedTemplate,
  listTemplateEdits,
  omitFailedEdit,
} from "../guest/pinned-template.ts";
import { findOwnerSide, findRunningSide, hasLiveInstance, hasStopped } from "../guest/power-view.ts";
import { type EncodedInstance, encodeInstance } from "../guest/replica-template.ts";
import { findCondition } from "../objects/cluster-objects.ts";
import { readItemName } from "../objects/vm-hardware.ts";
import { awaitsResume } from "../objects/vm-identity.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { decideFallback } from "./edit-rollback.ts";
import { buildReplicaOptions, buildReplicaTemplate } from "./side-template.ts";
import type { Observed } from "../guest/plan-types.ts";
import { identifyGuest } from "../guest/guest-identity.ts";
import type { InstanceTemplate } from "../../../api/kube-types.ts";

/** Replaces the source of `context` with that of the machine that runs. */
export function pinContext(context: GuestContext, view: PairView | undefined): GuestContext {
  const current = { ...context, source: pinRunningMachine(context.source, view?.notes.running) };
  if (view === undefined) {
    return current;
  }
  const pin = decidePin(current, view);
  const source = withDescription(
    omitFailedEdit(current.source, pin.fallback),
    pin.description ?? view.notes.running?.description,
  );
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
  const stored: MachinePin =
    hasStopped(view) || hasNoQemu(view) || isRestored ? {} : parsePin(view.pair.metadata.annotations);
  const fallback = isRestored ? undefined : decideFallback(context, view, stored);
  return {
    template: decideTemplate({ ...context, source: omitFailedEdit(context.source, fallback) }, view, stored),
    isAssumed: stored.isAssumed ?? ((stored.template === undefined && running !== undefined) || undefined),
    hasRun: stored.hasRun ?? (running !== undefined || undefined),
    ...decideHardware(stored, running),
    fallback,
  };
}

function decideTemplate({ source, identity }: GuestContext, view: PairView, stored: MachinePin): Json | undefined {
  const running = findRunningSide(view);
  const retained =
    stored.template && isTemplateFixed(view, stored) ? followHandover(stored.template, source, view) : undefined;
  const template = retained ?? extractPinnedTemplate(source);
  return template === undefined || (retained !== undefined && stored.hasRun === true)
    ? template
    : adoptRunningNetworks(template, running?.vmi, identity.namespace);
}

/** Updates the pin when a VirtualMachine is given a replica's claims. It has the same disks as before, so that is no edit. */
function followHandover(template: InstanceTemplate, source: GuestSource, { sides }: PairView): Json {
  const given = listClaimVolumes(source).filter((volume) =>
    sides.some((side) => !side.isOrigin && claimNameOf(volume) === distinctSideName(readItemName(volume), side)),
  );
  const volumes = asObjects(template.spec?.volumes).map(
    (volume) => given.find((each) => readItemName(each) === readItemName(volume)) ?? volume,
  );
  return given.length === 0 || sides.some(({ isOrigin }) => isOrigin)
    ? template
    : mergeJson(template, { spec: { volumes } });
}

function isTemplateFixed(view: PairView, { hasRun, isAssumed }: MachinePin): boolean {
  const hasBegun = hasRun === true || findRunningSide(view) !== undefined || hasLiveInstance(findOwnerSide(view));
  // The owner must be able to revert an edit that is older than the pin.
  return hasBegun && !(isAssumed === true && view.sides.some(isRefusedByHook));
}

const isRefusedByHook = ({ vmi }: PairSide): boolean =>
  vmi !== undefined && findCondition(vmi, "Synchronized")?.message?.includes(MACHINE_DIFFERS_MESSAGE) === true;

/** Pins the primary's present description, because a newer libvirt describes the same machine in more detail. */
function decideHardware(stored: MachinePin, running: PairSide | undefined): Pick<MachinePin, "digest" | "description"> {
  const { digest, description } = running?.report?.machine ?? {};
  return digest !== stored.digest && description !== undefined && isValidDescription(description)
    ? { digest, description }
    : { digest: stored.digest, description: stored.description };
}

/** Validates the text, because it comes from a tenant's pod. */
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

/** Pinning encodes the VMI twice, and several operations need it. A view belongs to one pass. */
const pinnedContexts = new WeakMap<PairView, GuestContext>();

/** Returns the pinned context even if the VM cannot be protected. Undefined if it has no template or VirtualMachine. */
export function findAnyContext(observed: Observed, view: PairView | undefined): GuestContext | undefined {
  const known = view && pinnedContexts.get(view);
  const choice = known === undefined ? findAnySource(observed) : undefined;
  if (choice?.tag !== "found") {
    return known;
  }
  const context = pinContext({ observed, source: choice.source, identity: identifyGuest(observed) }, view);
  if (view !== undefined) {
    pinnedContexts.set(view, context);
  }
  return context;
}
