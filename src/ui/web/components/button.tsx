import { type ReactNode, type RefObject, useId, useLayoutEffect, useRef, useState } from "react";

type ButtonProps = {
  readonly children: ReactNode;
  readonly onPress?: () => void;
  /** Submits its form even when disabled, so the form must do its own check. */
  readonly isSubmit?: boolean;
  readonly variant?: "primary" | "secondary" | "danger" | "link";
  /** Shows a secondary or link button in red. */
  readonly isDangerous?: boolean;
  /** The reason why the action is unavailable. The button stays visible, and shows it on hover, focus and press. */
  readonly disabledReason?: string | undefined;
};

export function Button({
  children,
  onPress,
  isSubmit = false,
  variant = "secondary",
  isDangerous = false,
  disabledReason,
}: ButtonProps): ReactNode {
  const id = useId();
  const button = useRef<HTMLButtonElement>(null);
  const [isReasonVisible, setReasonVisible] = useState(false);
  const isDisabled = disabledReason !== undefined;
  // Safari gives a button no focus when it is pressed, and the reason goes away with the focus.
  const showReason = (): void => {
    button.current?.focus();
    setReasonVisible(true);
  };
  return (
    <>
      <button
        ref={button}
        type={isSubmit ? "submit" : "button"}
        className={`pf-v6-c-button pf-m-${variant}${isDangerous ? " pf-m-danger" : ""}${isDisabled ? " pf-m-aria-disabled" : ""}`}
        aria-disabled={isDisabled}
        aria-describedby={isDisabled ? id : undefined}
        title={disabledReason}
        onClick={isDisabled ? showReason : onPress}
        onFocus={() => {
          setReasonVisible(true);
        }}
        onBlur={() => {
          setReasonVisible(false);
        }}
        onKeyDown={({ key }) => {
          setReasonVisible(key !== "Escape");
        }}
      >
        <span className="pf-v6-c-button__text">{children}</span>
      </button>
      {isDisabled && <Reason id={id} message={disabledReason} button={button} isVisible={isReasonVisible} />}
    </>
  );
}

type ReasonProps = {
  readonly id: string;
  readonly message: string;
  readonly button: RefObject<HTMLElement | null>;
  readonly isVisible: boolean;
};

/** A popover renders above menus and dialogs and causes no layout shift. */
function Reason({ id, message, button, isVisible }: ReasonProps): ReactNode {
  const ref = useRef<HTMLSpanElement>(null);
  useLayoutEffect(() => {
    const [reason, anchor] = [ref.current, button.current];
    if (!isVisible || reason === null || anchor === null) {
      return undefined;
    }
    const reposition = (): void => {
      placeReason(reason, anchor.getBoundingClientRect());
    };
    const listening = new AbortController();
    reason.showPopover();
    reposition();
    addEventListener("scroll", reposition, { capture: true, signal: listening.signal });
    addEventListener("resize", reposition, { signal: listening.signal });
    return () => {
      listening.abort();
      reason.hidePopover();
    };
  }, [button, isVisible, message]);
  return (
    <span ref={ref} id={id} className="tw-reason" popover="manual">
      {message}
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
