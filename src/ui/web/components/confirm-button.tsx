/** A button that opens a confirmation dialog. */
import { type ReactNode, useState } from "react";
import { Button } from "./button.tsx";
import { ConfirmDialog } from "./confirm-dialog.tsx";
import { type Question } from "../../../lib/confirmation.ts";

type AskingButtonProps = {
  readonly label: string;
  readonly question: Question;
  /** The text of the dialog's button. Defaults to the label. */
  readonly verb?: string;
  readonly look?: "primary" | "secondary" | "danger" | "link" | undefined;
  readonly isDangerous?: boolean;
  readonly refused?: string | undefined;
  /** Returns false to keep the dialog closed, so that a form can show its errors instead. */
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
