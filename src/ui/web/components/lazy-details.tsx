import { type ReactNode, useState } from "react";

type LazyDetailsProps = { readonly label: string; readonly isSection?: boolean; readonly children: ReactNode };

/** A collapsible section whose content, including its watches, is mounted only while it is open. */
export function LazyDetails({ label, isSection = false, children }: LazyDetailsProps): ReactNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details
      className={isSection ? "tw-fold tw-section" : "tw-fold"}
      onToggle={({ currentTarget }) => {
        setOpen(currentTarget.open);
      }}
    >
      <summary>{label}</summary>
      {isOpen && children}
    </details>
  );
}
