/** Replaces a server, as `kubectl twinrun replace-server` does. It is not in the node's row, which disappears on the way. */
import { type ReactNode, useState } from "react";
import type { ReplacementProgress } from "../../api/console-protocol.ts";
import { toSentence } from "../../core/protection-summary.ts";
import type { ReplacementOffer } from "../../core/server-step.ts";
import { call } from "../api-client.ts";
import { fetchCurrentUser } from "../current-user.ts";
import { useConsole, useMissingPermission } from "../live.tsx";
import { ConfirmButton } from "./confirm-button.tsx";
import { ConfirmDialog } from "./confirm-dialog.tsx";
import { CheckboxField, TextField } from "./form-controls.tsx";

const STEP_INTERVAL_MS = 1_000;
const RESUME_HINT = "If the dialog is closed, replace the server again to continue.";
const FORM_PROMPT = { asks: "Replace a server", explains: ["You see what will be done before anything changes."] };

export function ReplaceServerButton({ nodes }: { readonly nodes: readonly string[] }): ReactNode {
  const { cluster, clusters } = useConsole();
  const [name, setName] = useState("");
  const [to, setTo] = useState("");
  const [reason, setReason] = useState("");
  const [restoresLabels, setRestoresLabels] = useState("");
  const [offer, setOffer] = useState<Extract<ReplacementOffer, { tag: "possible" }>>();
  const [status, setStatus] = useState("");
  const missingPermission = useMissingPermission({ group: "", resource: "nodes", verb: "delete" });
  const names = { name: name.trim(), to: to.trim() === "" ? undefined : to.trim() };
  const request = { verb: "replace-server", cluster, systemNamespace: clusters.systemNamespace, ...names } as const;
  const check = async (closed: AbortSignal): Promise<void> => {
    const options = restoresLabels === "" ? { reason: reason.trim() || undefined } : { restoresLabels: true };
    const response = await call<ReplacementOffer>({ ...request, ...options }, closed);
    if (response.tag === "refused") {
      throw new Error(toSentence(response.message));
    }
    setStatus("");
    setOffer(response);
  };
  const replace = async (closed: AbortSignal): Promise<void> => {
    const by = await fetchCurrentUser(cluster);
    let basis = offer?.basis;
    for (;;) {
      const progress = await call<ReplacementProgress>({ ...request, basis, by }, closed);
      const { tag, message } = progress;
      basis = progress.basis;
      if (tag === "refused") {
        throw new Error(toSentence(message));
      }
      setStatus(tag === "done" ? toSentence(message) : `${toSentence(message)} ${RESUME_HINT}`);
      if (tag === "done") {
        return;
      }
      await new Promise((resolve) => setTimeout(resolve, STEP_INTERVAL_MS));
    }
  };
  const progress = status !== "" && <p role="status">{status}</p>;
  return (
    <div>
      <ConfirmButton
        label="Replace a server"
        confirmLabel="Check"
        confirmation={FORM_PROMPT}
        disabledReason={missingPermission}
        onConfirm={check}
      >
        <TextField label="Old server" suggestions={nodes} value={name} onChange={setName} />
        <TextField
          label="New server"
          hint="Leave it empty for the same name."
          suggestions={nodes}
          value={to}
          onChange={setTo}
        />
        {restoresLabels === "" && (
          <TextField
            label="Reason"
            hint="Give one only if the server is lost for good. Its VMs are then recovered first, with overrides if necessary."
            value={reason}
            onChange={setReason}
          />
        )}
        <CheckboxField
          label="The replacement has joined: only restore the labels"
          value={restoresLabels}
          onChange={setRestoresLabels}
        />
      </ConfirmButton>
      {offer === undefined ? (
        progress
      ) : (
        <ConfirmDialog
          confirmation={offer.confirmation}
          confirmLabel={offer.basis.restored === undefined ? "Replace" : "Restore"}
          isDangerous={offer.basis.restored === undefined}
          onConfirm={replace}
          onClose={() => setOffer(undefined)}
        >
          {progress}
        </ConfirmDialog>
      )}
    </div>
  );
}
