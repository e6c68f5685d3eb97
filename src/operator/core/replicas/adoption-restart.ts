/** The one restart that puts an adopted VirtualMachine under Twinrun's hook. */
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { deleteInstance } from "../../../cluster/core/guest/plan-types.ts";
import { isTerminating, type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { describeRestartNeeded, mayHaveGuest, mayRestart, planAdoption } from "../../../cluster/core/sides/adoption.ts";
import type { SidePlan } from "../../../cluster/core/sides/side-template.ts";
import { findStartProblem } from "../../../cluster/core/sides/start-check.ts";

/**
 * Prepares and stops a VirtualMachine that still runs as before its adoption; KubeVirt then restarts it. KubeVirt may
 * also have started it since from a stale spec, in which case the user has not consented to stopping it yet. After a
 * migration no consent is needed: such a VMI is the dead source, or a second guest on stale disks.
 */
export function planRestart(context: GuestContext, view: PairView, unmanagedVmi: Vmi): SidePlan {
  const preparation = planAdoption(context, view);
  if (view.notes.running !== undefined) {
    const deletions = isTerminating(unmanagedVmi)
      ? []
      : [deleteInstance(unmanagedVmi, "the VM has migrated to its other replica")];
    return {
      actions: [...preparation, ...deletions],
      waitsFor: `the end of ${unmanagedVmi.metadata.name}, which the VM has left`,
    };
  }
  const waitsFor = `the end of ${unmanagedVmi.metadata.name}, which is restarted once`;
  if (preparation.length > 0 || isTerminating(unmanagedVmi)) {
    return { actions: preparation, waitsFor };
  }
  const hasGuest = mayHaveGuest(unmanagedVmi);
  if (hasGuest && !mayRestart(context.observed)) {
    return { actions: [], waitsFor, problem: describeRestartNeeded(unmanagedVmi) };
  }
  const blocker = hasGuest ? findStartProblem(context, view, view.sides[0]) : undefined;
  if (blocker !== undefined) {
    return {
      actions: [],
      waitsFor,
      problem: { reason: "NodesMissing", message: `the VM could not start again: ${blocker}` },
    };
  }
  // The VMI may be starting its guest right now. Its resourceVersion then changes, and the deletion fails.
  const version = hasGuest ? undefined : unmanagedVmi.metadata.resourceVersion;
  return { actions: [deleteInstance(unmanagedVmi, "it is restarted once, with Twinrun's hook", version)], waitsFor };
}
