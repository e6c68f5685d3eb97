import { type ReactNode, useState } from "react";

type LazyFoldProps = { readonly says: string; readonly isSection?: boolean; readonly children: ReactNode };

/** A collapsible section whose content, including its watches, is mounted only while it is open. */
export function LazyFold({ says, isSection = false, children }: LazyFoldProps): ReactNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details
      className={isSection ? "tw-fold tw-section" : "tw-fold"}
      onToggle={({ currentTarget }) => {
        setOpen(currentTarget.open);
      }}
    >
      <summary>{says}</summary>
      {isOpen && children}
    </details>
  );
}
