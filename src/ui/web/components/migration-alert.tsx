/** Alert after a live protection has migrated the VM: the length of the pause, and the offer to move it back. */
import type { ReactNode } from "react";
import {
  findSwitchBackNode,
  findVacatedNode,
  formatVirtctlWarning,
  formatMigrationResult,
} from "../../core/live-progress.ts";
import { toSentence } from "../../core/protection-summary.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { useConsole } from "../live.tsx";
import { switchOver } from "../vm-operations.ts";
import { AlertBox } from "./alert-box.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";

/** After this time the migration appears only in the details, unless the VM can still move back. */
const VISIBLE_FOR_MS = 60 * 60_000;

type MigrationAlertProps = {
  readonly vm: ProtectedVmView;
  readonly nowMs: number;
  readonly onSent: (sent: SentOperation) => void;
};

export function MigrationAlert({ vm, nowMs, onSent }: MigrationAlertProps): ReactNode {
  const { cluster } = useConsole();
  const [result, sourceNode, backTo] = [formatMigrationResult(vm), findVacatedNode(vm), findSwitchBackNode(vm)];
  const isRecent = nowMs - Date.parse(vm.status?.liveProtection?.since ?? "") < VISIBLE_FOR_MS;
  return result === undefined || (!isRecent && backTo === undefined) ? null : (
    <AlertBox tone="success" title={toSentence(result)}>
      {sourceNode !== undefined && <p>{formatVirtctlWarning(vm, sourceNode)}.</p>}
      {backTo !== undefined && (
        <OperationButton
          operation={{ ...switchOver(cluster, vm), label: `Move it back to ${backTo}` }}
          vm={vm}
          onSent={onSent}
        />
      )}
    </AlertBox>
  );
}
