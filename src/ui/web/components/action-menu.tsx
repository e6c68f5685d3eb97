/** A drop-down of links and buttons. Its content is mounted only while it is open. */
import { type ReactNode, useEffect, useRef, useState } from "react";

type ActionMenuProps = {
  readonly label: string;
  /** Shows an icon instead of the label, for table rows. */
  readonly isCompact?: boolean;
  readonly onToggle?: (isOpen: boolean) => void;
  readonly children: (close: () => void) => ReactNode;
};

/** The menu of a row at the bottom would open out of sight. Its content may arrive later. */
function scrollToMenu(list: HTMLDivElement): () => void {
  const observer = new ResizeObserver(() => {
    list.scrollIntoView({ block: "nearest" });
  });
  observer.observe(list);
  return () => observer.disconnect();
}

export function ActionMenu({ label, isCompact = false, onToggle, children }: ActionMenuProps): ReactNode {
  const menu = useRef<HTMLDetailsElement>(null);
  const [isOpen, setOpen] = useState(false);
  const close = (): void => {
    menu.current?.querySelector("dialog")?.close();
    menu.current?.removeAttribute("open");
    menu.current?.querySelector("summary")?.focus();
  };
  useEffect(() => {
    const closeFromOutside = ({ target }: Event): void => {
      if (menu.current?.contains(target as Node) === false && menu.current.querySelector("dialog") === null) {
        menu.current.open = false;
      }
    };
    if (isOpen) {
      addEventListener("pointerdown", closeFromOutside);
    }
    return () => removeEventListener("pointerdown", closeFromOutside);
  }, [isOpen]);
  return (
    <details
      ref={menu}
      name="actions"
      className={isCompact ? "tw-more tw-more--compact" : "tw-more"}
      onToggle={({ currentTarget: { open } }) => {
        setOpen(open);
        onToggle?.(open);
      }}
      onKeyDown={({ key, currentTarget }) => {
        if (key === "Escape" && currentTarget.querySelector("dialog") === null) {
          close();
        }
      }}
    >
      {isCompact ? (
        <summary className="pf-v6-c-button pf-m-plain" aria-label={label}>
          <svg width="16" height="16" aria-hidden="true">
            <path d="M8 2.5v0M8 8v0M8 13.5v0" />
          </svg>
        </summary>
      ) : (
        <summary className="pf-v6-c-button pf-m-secondary">{label}</summary>
      )}
      {isOpen && (
        <div ref={scrollToMenu} className="tw-more__list">
          {children(close)}
        </div>
      )}
    </details>
  );
}
