/** Operations that need a VM stopped. It is shut down while one of them holds it, and boots again afterwards. */
import type { PairView } from "../../cluster/core/guest/pair-view.ts";
import type { GuestContext } from "../../cluster/core/pair/pair-spec.ts";
import { findResizeHold } from "./resize/resize-plan.ts";
import { findRollbackHold } from "../../cluster/core/sides/edit-rollback.ts";
import { findSnapshotHold } from "../../cluster/core/guest/snapshot-needs.ts";

/** Returns a phrase that completes "the VM is stopped", or undefined if the operation lets the VM run. */
type StopHold = (context: GuestContext, view: PairView) => string | undefined;

const STOP_HOLDS: readonly StopHold[] = [
  findResizeHold,
  findRollbackHold,
  ({ observed }) => findSnapshotHold(observed),
];

export const findStopHold: StopHold = (context, view) =>
  STOP_HOLDS.map((find) => find(context, view)).find((hold) => hold !== undefined);
