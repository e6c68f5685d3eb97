/** Asks before something is changed, with the words of the command line. The browser keeps the focus inside, and Escape closes it. */
import { type SyntheticEvent, type ReactNode, useEffect, useId, useRef, useState } from "react";
import { type Question } from "../../decide/operations/questions.ts";
import { Button } from "./button.tsx";

type QuestionDialogProps = {
  readonly question: Question;
  /** What the button does. */
  readonly verb: string;
  readonly isDangerous: boolean;
  /** May throw an error whose message is shown. The signal is aborted when the user closes the dialog. */
  readonly onConfirm: (closed: AbortSignal) => Promise<unknown>;
  readonly onClose: () => void;
  /** Further fields. */
  readonly children?: ReactNode;
};

export function QuestionDialog(props: QuestionDialogProps): ReactNode {
  const { question, verb, isDangerous, onConfirm, onClose, children } = props;
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [typed, setTyped] = useState("");
  const [trouble, setTrouble] = useState("");
  const [isSending, setSending] = useState(false);
  const [closing] = useState(() => new AbortController());
  const { asks, explains, word } = question;
  useEffect(() => {
    ref.current?.showModal();
  }, []);
  // The browser gives the focus back to the button only if the dialog is closed, and not just removed.
  const close = (): void => {
    ref.current?.close();
  };
  const untyped = word === undefined || typed === word ? undefined : `Type ${word} first.`;
  const refused = isSending ? "It is under way." : untyped;
  const confirm = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (refused !== undefined) {
      return;
    }
    setTrouble("");
    setSending(true);
    onConfirm(closing.signal).then(close, (error: unknown) => {
      setTrouble((error as Error).message);
      setSending(false);
    });
  };
  return (
    <dialog
      ref={ref}
      className="tw-dialog"
      aria-labelledby={`${id}-asks`}
      onClose={() => {
        closing.abort();
        onClose();
      }}
    >
      <form onSubmit={confirm}>
        <h2 id={`${id}-asks`}>{asks}</h2>
        {explains.map((line) => (
          <p key={line}>{line}</p>
        ))}
        {children}
        {word !== undefined && (
          <label className="tw-field">
            <span>
              Type <b>{word}</b> to go on
            </span>
            <input
              value={typed}
              autoComplete="off"
              spellCheck={false}
              onChange={({ target }) => {
                setTyped(target.value);
              }}
            />
          </label>
        )}
        {trouble !== "" && (
          <p className="tw-dialog__trouble" role="alert">
            {trouble}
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
