/** A button that asks before it does something. */
import { type ReactNode, useState } from "react";
import { Button } from "./button.tsx";
import { ConfirmDialog } from "./confirm-dialog.tsx";
import { type Question } from "../../../lib/confirmation.ts";

type AskingButtonProps = {
  readonly label: string;
  readonly question: Question;
  /** The word on the dialog's button; the label if there is none. */
  readonly verb?: string;
  readonly look?: "primary" | "secondary" | "danger" | "link" | undefined;
  readonly isDangerous?: boolean;
  readonly refused?: string | undefined;
  /** Whether the question is to be asked; a form shows what is wrong with it instead. */
  readonly attempt?: () => boolean;
  /** May throw an error whose message is shown. The signal is aborted when the user closes the dialog. */
  readonly onConfirm: (closed: AbortSignal) => Promise<unknown>;
  /** Fields of the dialog. */
  readonly children?: ReactNode;
};

export function ConfirmButton(props: AskingButtonProps): ReactNode {
  const {
    label,
    question,
    verb = label,
    look = "secondary",
    isDangerous = false,
    refused,
    attempt,
    onConfirm,
    children,
  } = props;
  const [isAsking, setAsking] = useState(false);
  return (
    <>
      <Button
        look={look}
        refused={refused}
        onPress={() => {
          setAsking(attempt?.() ?? true);
        }}
      >
        {label}
      </Button>
      {isAsking && (
        <ConfirmDialog
          question={question}
          verb={verb}
          isDangerous={isDangerous}
          refused={refused}
          onConfirm={onConfirm}
          onClose={() => {
            setAsking(false);
          }}
        >
          {children}
        </ConfirmDialog>
      )}
    </>
  );
}
