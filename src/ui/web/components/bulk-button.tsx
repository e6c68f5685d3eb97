/** One operation for several VMs: a single confirmation, and a result for each VM. */
import { type ReactNode, useCallback, useEffect, useState } from "react";
import type { KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { messageOf } from "../../../lib/failure.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { countEvents, type WaitStep } from "../../core/requests.ts";
import { useFeed, useMissingPermissions, useVm } from "../live.tsx";
import type { Operation } from "../vm-operations.ts";
import { AlertBox } from "./alert-box.tsx";
import { Button } from "./button.tsx";
import { ConfirmButton } from "./confirm-button.tsx";
import { type SentOperation, useOperationStep } from "./operation-button.tsx";
import { StateMark } from "./state-mark.tsx";

type BulkButtonProps = {
  readonly label: string;
  /** The start of the dialog's title, if it differs from the label. */
  readonly action?: string;
  readonly explanation: string;
  readonly vms: readonly ProtectedVmView[];
  readonly build: (vm: ProtectedVmView) => Operation;
  readonly onSent: (sent: readonly SentOperation[]) => void;
};

const keyOf = ({ metadata }: ProtectedVmView): string => `${metadata.namespace ?? ""}/${metadata.name}`;

export function BulkButton({ label, action = label, explanation, vms, build, onSent }: BulkButtonProps): ReactNode {
  const events = useFeed<KubeEvent>("Event").objects;
  const offers = vms.map((vm) => ({ vm, operation: build(vm) }));
  const missing = useMissingPermissions(offers.map(({ operation }) => operation.permission));
  const rows = offers.map((offer, index) => ({ ...offer, refusal: missing[index] ?? offer.operation.disabledReason }));
  const targets = rows.filter(({ refusal }) => refusal === undefined);
  const isDangerous = offers.some(({ operation }) => operation.isDangerous);
  const count = `${targets.length} ${targets.length === 1 ? "VM" : "VMs"}`;
  const send = async (closed: AbortSignal): Promise<void> => {
    const batch = { id: Date.now(), eventsBefore: countEvents(events) };
    const sent: SentOperation[] = [];
    for (const { vm, operation } of targets) {
      const { name, namespace = "" } = vm.metadata;
      const result = closed.aborted
        ? { error: "cancelled" }
        : await operation.send().then(
            (response) => ({ response }),
            (error: unknown) => ({ error: messageOf(error) }),
          );
      sent.push({ ...batch, operation, namespace, name, ...result });
      onSent([...sent]);
    }
  };
  return (
    <ConfirmButton
      label={label}
      confirmation={{ asks: `${action} ${count}?`, explains: [explanation], ...(isDangerous ? { word: count } : {}) }}
      isDangerous={isDangerous}
      disabledReason={targets.length === 0 ? toSentence(rows[0]?.refusal ?? "no VM is selected") : undefined}
      onConfirm={send}
    >
      <ul className="tw-targets" tabIndex={0} aria-label="Selected VMs">
        {rows.map(({ vm, refusal }) => (
          <li key={keyOf(vm)} className={refusal === undefined ? "" : "tw-quiet"}>
            {refusal === undefined ? <b>{keyOf(vm)}</b> : `${keyOf(vm)} is skipped: ${refusal}`}
          </li>
        ))}
      </ul>
    </ConfirmButton>
  );
}

const rowKeyOf = ({ id, namespace, name }: SentOperation): string => `${id} ${namespace}/${name}`;

type BulkProgressProps = { readonly sent: readonly SentOperation[]; readonly onDismiss: () => void };

export function BulkProgress({ sent, onDismiss }: BulkProgressProps): ReactNode {
  const [tags, setTags] = useState<Readonly<Record<string, WaitStep["tag"]>>>({});
  const onStep = useCallback(
    (key: string, tag: WaitStep["tag"]) => setTags((before) => ({ ...before, [key]: tag })),
    [],
  );
  const done = sent.filter((each) => tags[rowKeyOf(each)] === "done").length;
  const failed = sent.filter((each) => tags[rowKeyOf(each)] === "refused");
  const totals = `${done} of ${sent.length} done${failed.length === 0 ? "" : `, ${failed.length} failed`}`;
  return (
    <AlertBox
      tone={failed.length > 0 ? "danger" : done === sent.length ? "success" : "info"}
      title={`${sent[0]?.operation.confirmLabel ?? ""}: ${totals}.`}
    >
      <ul className="tw-targets" tabIndex={0} aria-label="Results">
        {[...new Set([...failed, ...sent])].map((each) => (
          <Result key={rowKeyOf(each)} sent={each} onStep={onStep} />
        ))}
      </ul>
      <Button variant="link" onPress={onDismiss}>
        Dismiss
      </Button>
    </AlertBox>
  );
}

const MARKS = { waiting: "pending", done: "good", refused: "needsAttention" } as const;

type ResultProps = { readonly sent: SentOperation; readonly onStep: (key: string, tag: WaitStep["tag"]) => void };

function Result({ sent, onStep }: ResultProps): ReactNode {
  const { tag, message } = useOperationStep(sent, useVm(sent).machine?.vm);
  const key = rowKeyOf(sent);
  useEffect(() => onStep(key, tag), [key, tag, onStep]);
  return (
    <li>
      <StateMark tone={MARKS[tag]} />{" "}
      <b>
        {sent.namespace}/{sent.name}:
      </b>{" "}
      {message}
    </li>
  );
}
