/** A button that opens a confirmation dialog. */
import { type ReactNode, useState } from "react";
import { Button } from "./button.tsx";
import { ConfirmDialog } from "./confirm-dialog.tsx";
import type { ConfirmationPrompt } from "../../../lib/confirmation.ts";

type ConfirmButtonProps = {
  readonly label: string;
  readonly confirmation: ConfirmationPrompt;
  /** The text of the dialog's button. Defaults to the label. */
  readonly confirmLabel?: string;
  readonly variant?: "primary" | "secondary" | "danger" | "link" | undefined;
  readonly isDangerous?: boolean;
  readonly disabledReason?: string | undefined;
  /** Returns false to keep the dialog closed, so that a form can show its errors instead. */
  readonly validate?: (() => boolean) | undefined;
  /** May throw an error whose message is shown. The signal is aborted when the user closes the dialog. */
  readonly onConfirm: (closed: AbortSignal) => Promise<unknown>;
  /** Fields of the dialog. */
  readonly children?: ReactNode;
};

export function ConfirmButton(props: ConfirmButtonProps): ReactNode {
  const {
    label,
    confirmation,
    confirmLabel = label,
    variant = "secondary",
    isDangerous = false,
    disabledReason,
    validate,
    onConfirm,
    children,
  } = props;
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button
        variant={variant}
        isDangerous={isDangerous}
        disabledReason={disabledReason}
        onPress={() => {
          setOpen(validate?.() ?? true);
        }}
      >
        {label}
      </Button>
      {isOpen && (
        <ConfirmDialog
          confirmation={confirmation}
          confirmLabel={confirmLabel}
          isDangerous={isDangerous}
          disabledReason={disabledReason}
          onConfirm={onConfirm}
          onClose={() => {
            setOpen(false);
          }}
        >
          {children}
        </ConfirmDialog>
      )}
    </>
  );
}
