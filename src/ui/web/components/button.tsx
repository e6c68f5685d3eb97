import { type ReactNode, type RefObject, useId, useLayoutEffect, useRef, useState } from "react";

type ButtonProps = {
  readonly children: ReactNode;
  readonly onPress?: () => void;
  /** Submits its form even when disabled, so the form must do its own check. */
  readonly isSubmit?: boolean;
  readonly look?: "primary" | "secondary" | "danger" | "link";
  /** The reason why the action is unavailable. The button stays visible, and shows it on hover, focus and press. */
  readonly refused?: string | undefined;
};

export function Button({ children, onPress, isSubmit = false, look = "secondary", refused }: ButtonProps): ReactNode {
  const id = useId();
  const button = useRef<HTMLButtonElement>(null);
  const [isExplaining, setExplaining] = useState(false);
  const isRefused = refused !== undefined;
  // Safari gives a button no focus when it is pressed, and the reason goes away with the focus.
  const explain = (): void => {
    button.current?.focus();
    setExplaining(true);
  };
  return (
    <>
      <button
        ref={button}
        type={isSubmit ? "submit" : "button"}
        className={`pf-v6-c-button pf-m-${look}${isRefused ? " pf-m-aria-disabled" : ""}`}
        aria-disabled={isRefused}
        aria-describedby={isRefused ? id : undefined}
        title={refused}
        onClick={isRefused ? explain : onPress}
        onFocus={() => {
          setExplaining(true);
        }}
        onBlur={() => {
          setExplaining(false);
        }}
        onKeyDown={({ key }) => {
          setExplaining(key !== "Escape");
        }}
      >
        <span className="pf-v6-c-button__text">{children}</span>
      </button>
      {isRefused && <Reason id={id} says={refused} button={button} isShown={isExplaining} />}
    </>
  );
}

type ReasonProps = {
  readonly id: string;
  readonly says: string;
  readonly button: RefObject<HTMLElement | null>;
  readonly isShown: boolean;
};

/** A popover renders above menus and dialogs and causes no layout shift. */
function Reason({ id, says, button, isShown }: ReasonProps): ReactNode {
  const ref = useRef<HTMLSpanElement>(null);
  useLayoutEffect(() => {
    const [reason, anchor] = [ref.current, button.current];
    if (!isShown || reason === null || anchor === null) {
      return undefined;
    }
    const follow = (): void => {
      placeReason(reason, anchor.getBoundingClientRect());
    };
    const listening = new AbortController();
    reason.showPopover();
    follow();
    addEventListener("scroll", follow, { capture: true, signal: listening.signal });
    addEventListener("resize", follow, { signal: listening.signal });
    return () => {
      listening.abort();
      reason.hidePopover();
    };
  }, [button, isShown, says]);
  return (
    <span ref={ref} id={id} className="tw-reason" popover="manual">
      {says}
    </span>
  );
}

const GAP_PX = 8;

/** Positions the popover below the button, or above it if it does not fit, and always within the viewport's width. */
function placeReason(reason: HTMLElement, { left, top, bottom }: DOMRect): void {
  const { clientWidth, clientHeight } = document.documentElement;
  const { offsetWidth, offsetHeight } = reason;
  const fitsBelow = bottom + GAP_PX + offsetHeight <= clientHeight;
  reason.style.left = `${Math.max(GAP_PX, Math.min(left, clientWidth - offsetWidth - GAP_PX))}px`;
  reason.style.top = `${fitsBelow ? bottom + GAP_PX : top - GAP_PX - offsetHeight}px`;
}
