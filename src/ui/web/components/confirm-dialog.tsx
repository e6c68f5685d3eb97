/**
 * Confirmation dialog, with the same text as the CLI. The browser traps the focus, and Escape closes it.
 *
 * The object may change while the dialog is open, through the dialog's own request or someone else's, and the page may
 * then offer a different action in the same place, such as stop instead of start. The dialog keeps the prompt that it
 * was opened with, and cannot be confirmed while the page has a different one.
 */
import { type SyntheticEvent, type ReactNode, useEffect, useId, useRef, useState } from "react";
import { Button } from "./button.tsx";
import { type Question } from "../../../lib/confirmation.ts";

type QuestionDialogProps = {
  readonly question: Question;
  /** The text of the confirm button. */
  readonly verb: string;
  readonly isDangerous: boolean;
  /** The reason why the action is no longer available. */
  readonly refused?: string | undefined;
  /** May throw an error whose message is shown. The signal is aborted when the user closes the dialog. */
  readonly onConfirm: (closed: AbortSignal) => Promise<unknown>;
  readonly onClose: () => void;
  /** Further fields. */
  readonly children?: ReactNode;
};

const OVERTAKEN = "The state has changed, and this action is no longer available. Cancel and review the page.";

/** Returns the current props while they have the original prompt, and otherwise the last ones that did. */
function useOwnProps(props: QuestionDialogProps): QuestionDialogProps {
  const kept = useRef(props);
  const { asks, word } = kept.current.question;
  const own = props.question.asks === asks && props.question.word === word ? props : kept.current;
  useEffect(() => {
    kept.current = own;
  });
  return own;
}

function findRefusal(
  isSending: boolean,
  obstacle: string | undefined,
  word: string | undefined,
  typed: string,
): string | undefined {
  if (isSending) {
    return "In progress.";
  }
  return obstacle ?? (word === undefined || typed === word ? undefined : `Type ${word} first.`);
}

export function ConfirmDialog(props: QuestionDialogProps): ReactNode {
  const own = useOwnProps(props);
  const { question, verb, isDangerous, onConfirm, children } = own;
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [typed, setTyped] = useState("");
  const [trouble, setTrouble] = useState<string | undefined>();
  // A snapshot of the confirmation, displayed while its request is in flight.
  const [confirmed, setConfirmed] = useState<Question | undefined>();
  const [closing] = useState(() => new AbortController());
  const { asks, explains, word } = confirmed ?? question;
  useEffect(() => {
    ref.current?.showModal();
  }, []);
  // The browser gives the focus back to the button only if the dialog is closed, and not just removed.
  const close = (): void => {
    ref.current?.close();
  };
  const obstacle = own === props ? props.refused : OVERTAKEN;
  const refused = findRefusal(confirmed !== undefined, obstacle, word, typed);
  const alert = confirmed === undefined ? (trouble ?? obstacle) : undefined;
  const confirm = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (refused !== undefined) {
      return;
    }
    setTrouble(undefined);
    setConfirmed(question);
    onConfirm(closing.signal).then(close, (error: unknown) => {
      setTrouble((error as Error).message);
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
        {word !== undefined && <WordField word={word} typed={typed} onChange={setTyped} />}
        {alert !== undefined && (
          <p className="tw-dialog__trouble" role="alert">
            {alert}
          </p>
        )}
        <div className="tw-dialog__do">
          <Button look={isDangerous ? "danger" : "primary"} isSubmit refused={refused}>
            {verb}
          </Button>
          <Button look="link" onPress={close}>
            Cancel
          </Button>
        </div>
      </form>
    </dialog>
  );
}

type WordFieldProps = { readonly word: string; readonly typed: string; readonly onChange: (typed: string) => void };

function WordField({ word, typed, onChange }: WordFieldProps): ReactNode {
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
