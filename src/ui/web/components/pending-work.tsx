/** Requests that are in progress or have failed, whoever made them. */
import type { ReactNode } from "react";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { useConsole, useNow } from "../live.tsx";
import { resizeOperation } from "../vm-operations.ts";
import { AlertBox } from "./alert-box.tsx";
import { OperationButton, type SentOperation } from "./operation-button.tsx";

/** The status retains a failed request until the next one. */
const FAILURE_VISIBLE_MS = 86_400_000;

export function PendingSnapshot({ vm: { status } }: { readonly vm: ProtectedVmView }): ReactNode {
  const nowMs = useNow();
  const request = status?.snapshots?.request;
  if (request === undefined || request.phase === "Succeeded") {
    return null;
  }
  const { action, target, phase, message, since } = request;
  const hasFailed = phase === "Failed";
  return hasFailed && nowMs - Date.parse(since) > FAILURE_VISIBLE_MS ? null : (
    <AlertBox tone={hasFailed ? "danger" : "info"} title={`${action} ${target}: ${phase.toLowerCase()}`}>
      <p>{toSentence(message)}</p>
    </AlertBox>
  );
}

const RESIZE_ALERTS = {
  Growing: ["info", "A disk is growing, or a CD is changing"],
  RestartRequired: ["warning", "A hardware change needs a restart"],
  Restarting: ["info", "Restarting for a hardware change"],
  RollingBack: ["warning", "Rolling back a hardware change"],
  RolledBack: ["danger", "A hardware change was rolled back"],
  Refused: ["danger", "A hardware change was refused"],
} as const;

type PendingResizeProps = { readonly vm: ProtectedVmView; readonly onSent: (sent: SentOperation) => void };

export function PendingResize({ vm, onSent }: PendingResizeProps): ReactNode {
  const { cluster } = useConsole();
  const nowMs = useNow();
  const { phase = "Applied", message = "" } = vm.status?.hardware ?? {};
  const [tone, title] = Object.entries(RESIZE_ALERTS).find(([each]) => each === phase)?.[1] ?? [];
  const restart = resizeOperation(cluster, vm, { restartAt: encodeTime(nowMs) }, "Restart now");
  return tone === undefined ? null : (
    <AlertBox tone={tone} title={title}>
      <p>{toSentence(message)}</p>
      <div className="tw-steps__actions">
        {phase === "RestartRequired" && <OperationButton operation={restart} vm={vm} onSent={onSent} />}
        <OperationButton
          operation={resizeOperation(cluster, vm, { cancel: true }, "Discard the change")}
          vm={vm}
          onSent={onSent}
        />
      </div>
    </AlertBox>
  );
}
