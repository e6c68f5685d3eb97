/** Operations that stop a VM or take over its disks, of which only one may run at a time. Each planner checks first. */
import type { ResizeNote } from "../../../api/resize-notes.ts";
import { isRestoring } from "../../../api/snapshot-request.ts";
import { isTerminating } from "../objects/cluster-objects.ts";
import { findFailbackSpec } from "./courier-view.ts";
import type { PairView } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";

type ExclusiveOperation = {
  readonly kind: "Deletion" | "Failback" | "LiveProtection" | "Snapshot" | "Resize";
  /** What the VM is doing, for the message of an operation that is refused or has to wait. */
  readonly message: string;
};

/**
 * Names the operation in progress, from stored state alone. Two can begin in one pass, because their state is in different objects.
 * The one that is listed first then continues. `Snapshot` is a restore, or a snapshot of a stopped VM.
 */
export function findExclusiveOperation(
  { protectedVm, previous }: Observed<"protectedVm" | "previous">,
  view: Pick<PairView, "pair" | "notes"> | undefined,
): ExclusiveOperation | undefined {
  if (isTerminating(protectedVm)) {
    return { kind: "Deletion", message: "the VM's protection is being removed" };
  }
  const { pair, notes }: { pair?: PairView["pair"]; notes: Partial<PairView["notes"]> } = view ?? { notes: {} };
  if (findFailbackSpec(pair) !== undefined || hasReturned(previous)) {
    return { kind: "Failback", message: "the VM is failing back to its former site" };
  }
  if (notes.migration !== undefined) {
    return { kind: "LiveProtection", message: "the VM is migrating into its protection" };
  }
  if (isRestoring(previous)) {
    return { kind: "Snapshot", message: "a snapshot or a restore is using the VM's disks" };
  }
  return isResizing(notes.resize)
    ? { kind: "Resize", message: "the VM is restarting for a change of its hardware" }
    : undefined;
}

const hasReturned = (status: Observed["previous"]): boolean => status?.recovery?.return?.phase === "Returned";

/** A stopped VM stays in the step Starting, without a time, until it first boots with its new hardware. */
const isResizing = ({ step, since }: ResizeNote = {}): boolean =>
  step !== undefined && (step !== "Starting" || since !== undefined);
