/** Alert after a live protection has migrated the VM: the length of the pause, and what KubeVirt's tools now show. */
import type { ReactNode } from "react";
import { findVacatedNode, formatVirtctlWarning, formatMigrationResult } from "../../core/live-progress.ts";
import { toSentence } from "../../core/protection-summary.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { AlertBox } from "./alert-box.tsx";

/** After this time the migration appears only in the details. */
const VISIBLE_FOR_MS = 60 * 60_000;

export function MigrationAlert({ vm, nowMs }: { readonly vm: ProtectedVmView; readonly nowMs: number }): ReactNode {
  const [result, sourceNode] = [formatMigrationResult(vm), findVacatedNode(vm)];
  const isRecent = nowMs - Date.parse(vm.status?.liveProtection?.since ?? "") < VISIBLE_FOR_MS;
  return result === undefined || !isRecent ? null : (
    <AlertBox tone="success" title={toSentence(result)}>
      {sourceNode !== undefined && <p>{formatVirtctlWarning(vm, sourceNode)}. A switchover moves the VM back there.</p>}
    </AlertBox>
  );
}
