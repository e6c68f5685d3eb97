/** The VM's VNC console. After a failover it reconnects to the other node automatically. */
// @ts-expect-error: the package has no types; what is used of it is below.
import rfb from "@novnc/novnc";
import { type SyntheticEvent, type ReactNode, useCallback, useRef, useState } from "react";
import { useTitle } from "../live.tsx";
import { type AttachStream, useGuestStream } from "../guest-stream.ts";
import { Button } from "../components/button.tsx";
import { GuestFrame } from "../components/guest-frame.tsx";
import { StreamHead } from "../components/stream-head.tsx";
import { type ChordKey, KEY_CHORDS, listKeyPresses, SHIFT_KEYSYM } from "../typed-text.ts";
import { type MachineAddress } from "../route.ts";

type Screen = {
  scaleViewport: boolean;
  focus(): void;
  /** Without `isDown` the key is pressed and released. */
  sendKey(keysym: number, code: string | null, isDown?: boolean): void;
  disconnect(): void;
};
type ScreenOptions = { readonly shared: boolean };
const Rfb = rfb as new (target: HTMLElement, channel: WebSocket, options: ScreenOptions) => Screen;

export function ScreenPage({ namespace, name }: MachineAddress): ReactNode {
  useTitle(`VNC console of ${name}`);
  const place = useRef<HTMLDivElement>(null);
  const screen = useRef<Screen | undefined>(undefined);
  const attach: AttachStream = useCallback((socket) => {
    const frame = place.current;
    if (frame === null) {
      return () => undefined;
    }
    const shown = new Rfb(frame, socket, { shared: true });
    shown.scaleViewport = true;
    screen.current = shown;
    if (document.activeElement === frame) {
      shown.focus();
    }
    return () => {
      // Each connection has its own canvas. Between two the frame keeps the focus, or the page would act on what the user types.
      if (frame.contains(document.activeElement)) {
        frame.focus();
      }
      shown.disconnect();
      screen.current = undefined;
    };
  }, []);
  const [state, connect] = useGuestStream({ stream: "screen", namespace, name }, attach);
  const refused = state.phase === "open" ? undefined : "The VNC console is not connected.";
  const enter = (): void => screen.current?.focus();
  return (
    <>
      <StreamHead title={`VNC console of ${name}`} namespace={namespace} name={name} state={state} onConnect={connect}>
        <Button onPress={() => void place.current?.requestFullscreen().then(enter)}>Full screen</Button>
      </StreamHead>
      <GuestFrame place={place} refused={refused} onEnter={enter} onBlur={letKeysGo} />
      <div className="tw-guest-keys" role="group" aria-labelledby="send-keys">
        <span id="send-keys">Send</span>
        {Object.entries(KEY_CHORDS).map(([says, keys]) => (
          <Button
            key={says}
            refused={refused}
            onPress={() => {
              sendChord(screen.current, keys);
            }}
          >
            {says}
          </Button>
        ))}
      </div>
      <TextForm
        refused={refused}
        onType={(text) => {
          typeText(screen.current, text);
        }}
      />
    </>
  );
}

/** noVNC releases pressed keys only when the window loses the focus. The Ctrl of Ctrl+] would stay down in the guest. */
function letKeysGo(): void {
  dispatchEvent(new Event("blur"));
}

function sendChord(screen: Screen | undefined, keys: readonly ChordKey[]): void {
  for (const [keysym, code] of keys) {
    screen?.sendKey(keysym, code, true);
  }
  for (const [keysym, code] of keys.toReversed()) {
    screen?.sendKey(keysym, code, false);
  }
}

function typeText(screen: Screen | undefined, text: string): void {
  for (const { keysym, isShifted } of listKeyPresses(text)) {
    if (isShifted) {
      screen?.sendKey(SHIFT_KEYSYM, "ShiftLeft", true);
    }
    screen?.sendKey(keysym, null);
    if (isShifted) {
      screen?.sendKey(SHIFT_KEYSYM, "ShiftLeft", false);
    }
  }
}

type TextFormProps = { readonly refused: string | undefined; readonly onType: (text: string) => void };

/** A form that types text which cannot be pasted into a VNC console, such as a long password. */
function TextForm({ refused, onType }: TextFormProps): ReactNode {
  const [text, setText] = useState("");
  const send = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (refused === undefined) {
      onType(text);
      setText("");
    }
  };
  return (
    <form className="tw-filter" onSubmit={send}>
      <input
        aria-label="Text to type"
        placeholder="Text to type"
        autoComplete="off"
        value={text}
        onChange={({ target }) => {
          setText(target.value);
        }}
      />
      <Button isSubmit refused={refused}>
        Type it
      </Button>
    </form>
  );
}
