/**
 * Protection: maintains both replicas of a VM that has a GuestPair. It has no states of its own. Each pass runs the table PROTECTION,
 * which ends with the update of the GuestPair (pair-update.ts) and with the VMIs and volumes that follow from it (instances.ts).
 *
 * Unusable source: while no replica can be created from the VM's spec, the VM is stalled. With a GuestPair it can still be stopped,
 * paused and reset. If only an edit is unusable, the machine that runs stays protected.
 */
import type { VmFacts, Outcome, VmPass } from "../../../cluster/core/operation.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { planPairTeardown } from "../../../cluster/core/sides/rebound-volume.ts";
import { findOpenConflict } from "../../../cluster/core/guest/replica-conflict.ts";
import { findIdentityConflict } from "../restore/restore.ts";
import { findUnlistedOwner } from "../restore/outdated-objects.ts";
import { adviseNewerReplica } from "../../../cluster/core/sides/replica-choice.ts";
import { findUnusableOwner } from "../power/cold-start-plan.ts";
import { findNetworkProblem, reportConnections } from "../../../cluster/core/guest/guest-networks.ts";
import { findExpansionProblem } from "../../../cluster/core/guest/guest-presets.ts";
import { listUnknownContentNodes } from "../status/replica-status.ts";
import { isPairLost, hasJustLostPair, describePairLoss } from "../../../cluster/core/guest/lost-pair.ts";
import { isReserved } from "../../../cluster/core/sides/adoption.ts";
import { findSource, findSourceBlocker } from "../../../cluster/core/guest/guest-source.ts";
import { findAnyContext } from "../../../cluster/core/sides/pinned-context.ts";
import { planUnprotectable } from "../creation/creation.ts";
import type { Observed, Action } from "../../../cluster/core/guest/plan-types.ts";
import type { StalledProblem } from "../../../cluster/core/sides/side-template.ts";
import { decidePower } from "../power/power-plan.ts";
import { planRebootNote } from "../../../cluster/core/pair/failed-switchovers.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { NOTES_ANNOTATION, encodeNotes } from "../../../cluster/core/objects/guest-notes.ts";
import { isTrialVmi, deleteUnusedVmi } from "./instances.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";

export function planProtection(facts: VmFacts<"view" | "readContext" | "protect">): Outcome | undefined {
  const { view, readContext, protect } = facts;
  return view && planPaired(readContext(), view, protect);
}

function planPaired(context: GuestContext, view: PairView, protect: VmPass["protect"]): Outcome {
  const teardown = planPairTeardown(context, view);
  if (teardown !== undefined) {
    return { actions: teardown.actions, findings: { waitsFor: teardown.waitsFor } };
  }
  // A VM in conflict keeps its standby, because it may be the right one.
  const plan = protect(context, view);
  const conflict = findOpenConflict(view);
  const stalled =
    findIdentityConflict(context.observed) ??
    findUnlistedOwner(view) ??
    (conflict && { ...conflict, message: `${conflict.message}; ${adviseNewerReplica(context, view)}` }) ??
    findUnusableOwner(context, view);
  if (stalled === undefined) {
    return plan;
  }
  const ready = { status: "False", reason: "Stalled", message: stalled.message } as const;
  return { ...plan, findings: { ...plan.findings, stalled, ready } };
}

/** Reports what the VM's networks and presets mean for a failover, and which replicas have an unknown content. */
export function reportSource({ observed, view, readContext }: VmFacts<"observed" | "view" | "readContext">): Outcome {
  const context = readContext();
  const warning = findNetworkProblem(observed, context.source) ?? findExpansionProblem(observed);
  const unknownContentOn = view && listUnknownContentNodes(context, view);
  return { findings: { warning, unknownContentOn, connections: reportConnections(observed, context.source) } };
}

/** Stalls a VM from which no replica can be created: its GuestPair or VirtualMachine is lost, or its spec cannot be protected. */
export function planUnusableSource(facts: VmFacts<"observed" | "view" | "protect">): Outcome | undefined {
  const { observed, view, protect } = facts;
  const { guest } = observed;
  // The operator itself deletes the pair of a reserved VirtualMachine, which has never run; see sides/rebound-volume.ts.
  if ((isPairLost(observed, guest) || hasJustLostPair(observed, guest)) && !isReserved(observed)) {
    return { findings: { stalled: describePairLoss(observed, guest) } };
  }
  const choice = findSource(observed);
  if (choice.tag === "found") {
    return undefined;
  }
  const stalled = { reason: choice.reason, message: choice.message };
  const context = stalled.reason === "NotProtectable" ? findAnyContext(observed, view) : undefined;
  if (view === undefined) {
    return context === undefined ? { findings: { stalled } } : planUnprotectable(context, stalled);
  }
  // If only an edit that waits or is rolled back cannot be protected, the machine that runs still gets its replicas.
  const isEdited = (context?.pendingEdit ?? context?.pin?.fallback?.failure) !== undefined;
  if (context === undefined || !isEdited || findSourceBlocker(observed, context.source) !== undefined) {
    return planPowerOnly(observed, view, stalled);
  }
  const { findings, ...plan } = planPaired(context, view, protect);
  const refused = { ...stalled, message: `correct or revert the edit of the template, with which ${stalled.message}` };
  const unknownContentOn = listUnknownContentNodes(context, view);
  return { ...plan, findings: { ...findings, unknownContentOn, stalled: findings?.stalled ?? refused } };
}

/** A VM whose source has become unusable can still be stopped, paused and reset. */
function planPowerOnly(observed: Observed, view: PairView, stalled: StalledProblem): Outcome {
  const { power, status, autoRestart, actions, events } = decidePower(observed, view, {
    startBlocker: stalled.message,
  });
  const { apiVersion, kind, metadata, spec } = view.pair;
  const { name, namespace, labels } = metadata;
  // A pause of planned work concerns all VMs, so it must begin and end here too.
  const notes = { ...view.notes, reboot: planRebootNote(observed, view), autoRestart: autoRestart.note };
  const isNoted = isSameJson(notes.reboot, view.notes.reboot) && isSameJson(notes.autoRestart, view.notes.autoRestart);
  const annotations = isNoted
    ? metadata.annotations
    : { ...metadata.annotations, [NOTES_ANNOTATION]: encodeNotes(notes, view.pair) };
  const pair = { apiVersion, kind, metadata: { name, namespace, labels, annotations }, spec: { ...spec, power } };
  const update: readonly Action[] = isNoted && isSameJson(spec.power, power) ? [] : [{ tag: "applyPair", pair }];
  const garbage = observed.vmis.filter((vmi) => isTrialVmi(vmi) && !isTerminating(vmi)).map(deleteUnusedVmi);
  return { actions: [...update, ...actions, ...garbage], findings: { stalled, power: status }, events };
}
