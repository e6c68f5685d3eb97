/**
 * Confirmation dialog, with the same text as the CLI. The browser traps the focus, and Escape closes it.
 *
 * The object may change while the dialog is open, through the dialog's own request or someone else's, and the page may
 * then offer a different action in the same place, such as stop instead of start. The dialog keeps the prompt that it
 * was opened with, and cannot be confirmed while the page has a different one.
 */
import { type SyntheticEvent, type ReactNode, useEffect, useId, useRef, useState } from "react";
import { Button } from "./button.tsx";
import type { ConfirmationPrompt } from "../../../lib/confirmation.ts";

type ConfirmDialogProps = {
  readonly confirmation: ConfirmationPrompt;
  /** The text of the confirm button. */
  readonly confirmLabel: string;
  readonly isDangerous: boolean;
  /** The reason why the action is no longer available. */
  readonly disabledReason?: string | undefined;
  /** May throw an error whose message is shown. The signal is aborted when the user closes the dialog. */
  readonly onConfirm: (closed: AbortSignal) => Promise<unknown>;
  readonly onClose: () => void;
  /** Further fields. */
  readonly children?: ReactNode;
};

const OUTDATED_MESSAGE = "The state has changed, and this action is no longer available. Cancel and review the page.";

/** Returns the current props while they have the original prompt, and otherwise the last ones that did. */
function usePinnedProps(props: ConfirmDialogProps): ConfirmDialogProps {
  const previous = useRef(props);
  const { asks, word } = previous.current.confirmation;
  const pinned = props.confirmation.asks === asks && props.confirmation.word === word ? props : previous.current;
  useEffect(() => {
    previous.current = pinned;
  });
  return pinned;
}

function findDisabledReason(
  isSending: boolean,
  blocker: string | undefined,
  word: string | undefined,
  typed: string,
): string | undefined {
  if (isSending) {
    return "In progress.";
  }
  return blocker ?? (word === undefined || typed === word ? undefined : `Type ${word} first.`);
}

export function ConfirmDialog(props: ConfirmDialogProps): ReactNode {
  const pinned = usePinnedProps(props);
  const { confirmation, confirmLabel, isDangerous, onConfirm, children } = pinned;
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [typed, setTyped] = useState("");
  const [problem, setProblem] = useState<string | undefined>();
  // A snapshot of the confirmation, displayed while its request is in flight.
  const [confirmed, setConfirmed] = useState<ConfirmationPrompt | undefined>();
  const [closing] = useState(() => new AbortController());
  const { asks, explains, word } = confirmed ?? confirmation;
  useEffect(() => {
    ref.current?.showModal();
  }, []);
  // The browser gives the focus back to the button only if the dialog is closed, and not just removed.
  const close = (): void => {
    ref.current?.close();
  };
  const blocker = pinned === props ? props.disabledReason : OUTDATED_MESSAGE;
  const disabledReason = findDisabledReason(confirmed !== undefined, blocker, word, typed);
  const alert = confirmed === undefined ? (problem ?? blocker) : undefined;
  const confirm = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (disabledReason !== undefined) {
      return;
    }
    setProblem(undefined);
    setConfirmed(confirmation);
    onConfirm(closing.signal).then(close, (error: unknown) => {
      setProblem((error as Error).message);
      setConfirmed(undefined);
    });
  };
  return (
    <dialog
      ref={ref}
      className="tw-dialog"
      aria-labelledby={`${id}-asks`}
      onClose={() => {
        closing.abort();
        props.onClose();
      }}
    >
      <form onSubmit={confirm}>
        <h2 id={`${id}-asks`}>{asks}</h2>
        {explains.map((line) => (
          <p key={line}>{line}</p>
        ))}
        {children}
        {word !== undefined && <TypeToConfirmField word={word} typed={typed} onChange={setTyped} />}
        {alert !== undefined && (
          <p className="tw-dialog__error" role="alert">
            {alert}
          </p>
        )}
        <div className="tw-dialog__actions">
          <Button variant={isDangerous ? "danger" : "primary"} isSubmit disabledReason={disabledReason}>
            {confirmLabel}
          </Button>
          <Button variant="link" onPress={close}>
            Cancel
          </Button>
        </div>
      </form>
    </dialog>
  );
}

type TypeToConfirmFieldProps = {
  readonly word: string;
  readonly typed: string;
  readonly onChange: (typed: string) => void;
};

function TypeToConfirmField({ word, typed, onChange }: TypeToConfirmFieldProps): ReactNode {
  return (
    <label className="tw-field">
      <span>
        Type <b>{word}</b> to confirm
      </span>
      <input
        value={typed}
        autoComplete="off"
        spellCheck={false}
        onChange={({ target }) => {
          onChange(target.value);
        }}
      />
    </label>
  );
}
