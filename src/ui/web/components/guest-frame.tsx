/**
 * The frame of a screen or a terminal, with the way in and out for the keyboard. Inside, every key is the guest's, also Tab. So Tab
 * passes the frame by, a button leads in, and one key leads out.
 */
import { type KeyboardEvent, type ReactNode, type RefObject, useRef } from "react";
import { Button } from "./button.tsx";

type GuestFrameProps = {
  /** Gets the element that the screen or the terminal is put into. */
  readonly place: RefObject<HTMLDivElement | null>;
  /** Why the guest cannot get the keyboard now. */
  readonly refused: string | undefined;
  /** Gives the focus to the screen or the terminal. */
  readonly onEnter: () => void;
  readonly onBlur?: () => void;
};

/** Many layouts have "]" only with AltGr, so the key at its place on an American keyboard counts as well. */
const isLeaveKey = ({ ctrlKey, altKey, key, code }: KeyboardEvent): boolean =>
  ctrlKey && !altKey && (key === "]" || code === "BracketRight");

export function GuestFrame({ place, refused, onEnter, onBlur }: GuestFrameProps): ReactNode {
  const bar = useRef<HTMLDivElement>(null);
  const leave = async (): Promise<void> => {
    if (document.fullscreenElement !== null) {
      await document.exitFullscreen();
    }
    bar.current?.querySelector("button")?.focus();
  };
  return (
    <>
      <div className="tw-guest-keys" ref={bar}>
        <Button refused={refused} onPress={onEnter}>
          Use the keyboard
        </Button>
        <p>
          <kbd>Ctrl+]</kbd> gives the keyboard back to this page.
        </p>
      </div>
      <div
        className="tw-screen"
        ref={place}
        tabIndex={-1}
        onBlur={onBlur}
        onKeyDownCapture={(event) => {
          if (isLeaveKey(event)) {
            event.preventDefault();
            event.stopPropagation();
            void leave();
          }
        }}
      />
    </>
  );
}
