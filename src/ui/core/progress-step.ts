/**
 * The steps that a waiting command shows: preparing, copying and moving, before the VM is protected. They are not numbered, because
 * a new VM does not move, and a live protection prepares and copies again for the standby.
 */
import { findMigration, findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatCopied } from "./live-progress.ts";

type ProgressStep = "preparing" | "copying" | "moving";

/** By the phase of a live protection, or the reason of a condition. */
const STEPS: Readonly<Record<string, ProgressStep>> = {
  Disks: "copying",
  Memory: "copying",
  Synchronising: "copying",
  NotConverging: "copying",
  Switch: "moving",
  ChangingSides: "moving",
};

/** Adds the current step to a message, and the progress of a resync. `source` is the condition that the command follows. */
export function formatProgressStep(vm: ProtectedVmView, source: "Ready" | "Reconciling", message: string): string {
  const step = STEPS[findMigration(vm)?.phase ?? findVmCondition(vm, source)?.reason ?? ""] ?? "preparing";
  const resync = vm.status?.resync;
  // The numbers come first, because a terminal cuts off a long line.
  return resync === undefined ? `${step}: ${message}` : `copying${formatCopied(resync)}; ${message}`;
}
