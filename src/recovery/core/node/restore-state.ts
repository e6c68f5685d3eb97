/** A replica's durable record of restores in place, and the rules that keep it from booting mixed or outdated disks. */
import type { EngineReport } from "../../../replication/core/assignment.ts";
import type { RecoverySpec } from "../../../replication/core/journal/recovery-spec.ts";
import type { SnapshotProgress, SnapshotTask } from "../../../replication/core/journal/snapshot-task.ts";

export type RestoreRecord = {
  /** Set before the first write of a restore, and cleared after the last flush. */
  readonly isPartial: boolean;
  /** The task of the latest restore that these disks contain. */
  readonly restored?: string | undefined;
  /** The end of the latest task, which is never repeated: the VM may have run since. */
  readonly result?: (SnapshotProgress & { readonly id: string }) | undefined;
};

type Spec = Pick<RecoverySpec, "snapshotTask" | "restoredTask"> | undefined;

/** The other replica receives a restore through a resync, and has old or mixed disks until that is complete. */
export const isRestoreIncomplete = ({ isPartial, restored }: RestoreRecord, spec: Spec): boolean =>
  isPartial || (spec?.restoredTask !== undefined && spec.restoredTask !== restored);

export const findTaskResult = ({ result }: RestoreRecord, task: SnapshotTask): SnapshotProgress | undefined =>
  result?.id === task.id ? result : undefined;

/** `withhold`: the QEMU only gives access to the volumes, and never runs. */
export function decideRestoreBoot(record: RestoreRecord, spec: Spec): "boot" | "withhold" | "refuse" {
  if (spec?.snapshotTask?.step === "Disks") {
    return "withhold";
  }
  return isRestoreIncomplete(record, spec) ? "refuse" : "boot";
}

const isRunningPrimary = ({ role, state }: Partial<EngineReport>): boolean =>
  role === "primary" && state !== "booting" && state !== "coldWaiting";

/** Returns `record` itself if nothing changes. A standby may take over before its agent has seen it in sync. */
export function applySyncReport(record: RestoreRecord, spec: Spec, report: Partial<EngineReport>): RestoreRecord {
  const isSynced = report.state === "holding" || (isRunningPrimary(report) && !record.isPartial);
  return isSynced && isRestoreIncomplete(record, spec)
    ? { ...record, isPartial: false, restored: spec?.restoredTask }
    : record;
}

export const recordTaskResult = (
  record: RestoreRecord,
  { id, action }: SnapshotTask,
  result: SnapshotProgress,
): RestoreRecord =>
  action === "Restore" && result.state === "Done"
    ? { isPartial: false, restored: id, result: { ...result, id } }
    : { ...record, result: { ...result, id } };
