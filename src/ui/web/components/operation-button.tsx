/** A button that confirms and sends an operation, and the progress message that follows. */
import { type ReactNode, useEffect, useState } from "react";
import { toSentence } from "../../core/protection-summary.ts";
import { countEvents, listNewEvents, type WaitStep } from "../../core/requests.ts";
import type { KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { useFeed, useMissingPermission, useNow } from "../live.tsx";
import type { Operation } from "../vm-operations.ts";
import { ConfirmButton } from "./confirm-button.tsx";
import { AlertBox } from "./alert-box.tsx";
import { readText } from "../../../lib/json-merge.ts";

export type SentOperation = {
  /** Distinguishes this operation from the previous one, so that the previous result is not displayed. */
  readonly id: number;
  readonly operation: Operation;
  readonly namespace: string;
  readonly name: string;
  readonly eventsBefore: ReadonlyMap<string, number>;
  /** The API server's response. */
  readonly response?: unknown;
  /** The reason why the request was not accepted. */
  readonly error?: string | undefined;
};

type OperationButtonProps = {
  readonly operation: Operation;
  readonly vm: ProtectedVmView;
  readonly variant?: "primary" | "secondary" | "danger" | "link";
  readonly validate?: () => boolean;
  readonly onSent: (sent: SentOperation) => void;
};

export function OperationButton({ operation, vm, variant, validate, onSent }: OperationButtonProps): ReactNode {
  const missingPermission = useMissingPermission(operation.permission);
  const { name, namespace = "default" } = vm.metadata;
  const events = useVmEvents(namespace, name);
  const disabledReason =
    missingPermission ?? (operation.disabledReason === undefined ? undefined : toSentence(operation.disabledReason));
  const send = async (): Promise<void> => {
    const eventsBefore = countEvents(events);
    const response = await operation.send();
    onSent({ id: Date.now(), operation, namespace, name, eventsBefore, response });
  };
  const { label, confirmation, confirmLabel, isDangerous } = operation;
  return (
    <ConfirmButton
      // A confirmation for one VM must not apply to a recreated VM of the same name.
      key={vm.metadata.uid}
      label={label}
      confirmation={confirmation}
      confirmLabel={confirmLabel}
      isDangerous={isDangerous}
      variant={variant}
      validate={validate}
      disabledReason={disabledReason}
      onConfirm={send}
    />
  );
}

function useVmEvents(namespace: string, name: string): readonly KubeEvent[] {
  const { objects } = useFeed<KubeEvent>("Event");
  return objects.filter(({ regarding }) => regarding?.name === name && regarding.namespace === namespace);
}

const TONES = { waiting: "info", done: "success", refused: "danger" } as const;

/** `vm` is the object as it is now. */
export function OperationProgress({
  sent,
  vm,
}: {
  readonly sent: SentOperation;
  readonly vm: ProtectedVmView | undefined;
}): ReactNode {
  const { tag, message } = useOperationStep(sent, vm);
  // The button may be far below the message.
  useEffect(() => {
    document.querySelector("main")?.scrollTo(0, 0);
  }, []);
  return <AlertBox tone={TONES[tag]} title={toSentence(message)} />;
}

/** The watch may deliver a patch after its response. The state before a restart must not count as its result. */
function findLatest(watched: ProtectedVmView | undefined, response: unknown): ProtectedVmView | undefined {
  const versionOf = (object: unknown): number => Number(readText(object, "metadata", "resourceVersion"));
  return versionOf(watched) <= versionOf(response) ? (response as ProtectedVmView) : watched;
}

/** The progress of an operation. Its first final result stays. */
export function useOperationStep(sent: SentOperation, watched: ProtectedVmView | undefined): WaitStep {
  const vm = findLatest(watched, sent.response);
  const { operation, namespace, name, eventsBefore, error } = sent;
  const events = useVmEvents(namespace, name);
  const nowMs = useNow(1_000);
  const [sentAtMs] = useState(() => Date.now());
  const [goneAtMs, setGoneAt] = useState<number | undefined>();
  const [outcome, setOutcome] = useState<WaitStep | undefined>(
    error === undefined ? undefined : { tag: "refused", message: error },
  );
  const isWaiting = operation.isWaiting(vm);
  useEffect(() => {
    setGoneAt(isWaiting ? undefined : Date.now());
  }, [isWaiting]);
  const newEvents = isWaiting ? [] : listNewEvents(events, eventsBefore);
  const step = outcome ?? operation.evaluate({ vm, newEvents, goneForMs: Math.max(0, nowMs - (goneAtMs ?? sentAtMs)) });
  useEffect(() => {
    if (step.tag !== "waiting") {
      setOutcome((before) => before ?? step);
    }
  }, [step]);
  return step;
}
