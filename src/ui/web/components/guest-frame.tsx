/**
 * Keyboard capture frame for the VNC and serial consoles. Inside it every key goes to the guest, including Tab. So the
 * frame is not in the tab order: a button captures the keyboard, and a shortcut releases it.
 */
import { type KeyboardEvent, type ReactNode, type RefObject, useRef } from "react";
import { Button } from "./button.tsx";

type GuestFrameProps = {
  /** Receives the element that hosts the VNC display or the terminal. */
  readonly container: RefObject<HTMLDivElement | null>;
  /** The reason why the keyboard cannot be captured now. */
  readonly disabledReason: string | undefined;
  /** Focuses the VNC display or the terminal. */
  readonly onEnter: () => void;
  readonly onBlur?: () => void;
};

/** Many layouts have "]" only with AltGr, so the key at its place on an American keyboard counts as well. */
const isReleaseKey = ({ ctrlKey, altKey, key, code }: KeyboardEvent): boolean =>
  ctrlKey && !altKey && (key === "]" || code === "BracketRight");

export function GuestFrame({ container, disabledReason, onEnter, onBlur }: GuestFrameProps): ReactNode {
  const bar = useRef<HTMLDivElement>(null);
  const release = async (): Promise<void> => {
    if (document.fullscreenElement !== null) {
      await document.exitFullscreen();
    }
    bar.current?.querySelector("button")?.focus();
  };
  return (
    <>
      <div className="tw-guest-keys" ref={bar}>
        <Button disabledReason={disabledReason} onPress={onEnter}>
          Use the keyboard
        </Button>
        <p>
          <kbd>Ctrl+]</kbd> releases the keyboard.
        </p>
      </div>
      <div
        className="tw-screen"
        ref={container}
        tabIndex={-1}
        onBlur={onBlur}
        onKeyDownCapture={(event) => {
          if (isReleaseKey(event)) {
            event.preventDefault();
            event.stopPropagation();
            void release();
          }
        }}
      />
    </>
  );
}
