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
import type { VmAddress } from "../route.ts";

type VncClient = {
  scaleViewport: boolean;
  focus(): void;
  /** Without `isDown` the key is pressed and released. */
  sendKey(keysym: number, code: string | null, isDown?: boolean): void;
  disconnect(): void;
};
type VncOptions = { readonly shared: boolean };
const Rfb = rfb as new (target: HTMLElement, channel: WebSocket, options: VncOptions) => VncClient;

export function VncPage({ namespace, name }: VmAddress): ReactNode {
  useTitle(`VNC console of ${name}`);
  const container = useRef<HTMLDivElement>(null);
  const vnc = useRef<VncClient | undefined>(undefined);
  const attach: AttachStream = useCallback((socket) => {
    const frame = container.current;
    if (frame === null) {
      return () => undefined;
    }
    const client = new Rfb(frame, socket, { shared: true });
    client.scaleViewport = true;
    vnc.current = client;
    if (document.activeElement === frame) {
      client.focus();
    }
    return () => {
      // Each connection has its own canvas. Between two the frame keeps the focus, or the page would act on what the user types.
      if (frame.contains(document.activeElement)) {
        frame.focus();
      }
      client.disconnect();
      vnc.current = undefined;
    };
  }, []);
  const [state, connect] = useGuestStream({ stream: "screen", namespace, name }, attach);
  const disabledReason = state.phase === "open" ? undefined : "The VNC console is not connected.";
  const enter = (): void => vnc.current?.focus();
  return (
    <>
      <StreamHead title={`VNC console of ${name}`} namespace={namespace} name={name} state={state} onConnect={connect}>
        <Button onPress={() => void container.current?.requestFullscreen().then(enter)}>Full screen</Button>
      </StreamHead>
      <GuestFrame container={container} disabledReason={disabledReason} onEnter={enter} onBlur={releaseKeys} />
      <div className="tw-guest-keys" role="group" aria-labelledby="send-keys">
        <span id="send-keys">Send</span>
        {Object.entries(KEY_CHORDS).map(([label, keys]) => (
          <Button
            key={label}
            disabledReason={disabledReason}
            onPress={() => {
              sendChord(vnc.current, keys);
            }}
          >
            {label}
          </Button>
        ))}
      </div>
      <TextForm
        disabledReason={disabledReason}
        onType={(text) => {
          typeText(vnc.current, text);
        }}
      />
    </>
  );
}

/** noVNC releases pressed keys only when the window loses the focus. The Ctrl of Ctrl+] would stay down in the guest. */
function releaseKeys(): void {
  dispatchEvent(new Event("blur"));
}

function sendChord(vnc: VncClient | undefined, keys: readonly ChordKey[]): void {
  for (const [keysym, code] of keys) {
    vnc?.sendKey(keysym, code, true);
  }
  for (const [keysym, code] of keys.toReversed()) {
    vnc?.sendKey(keysym, code, false);
  }
}

function typeText(vnc: VncClient | undefined, text: string): void {
  for (const { keysym, isShifted } of listKeyPresses(text)) {
    if (isShifted) {
      vnc?.sendKey(SHIFT_KEYSYM, "ShiftLeft", true);
    }
    vnc?.sendKey(keysym, null);
    if (isShifted) {
      vnc?.sendKey(SHIFT_KEYSYM, "ShiftLeft", false);
    }
  }
}

type TextFormProps = { readonly disabledReason: string | undefined; readonly onType: (text: string) => void };

/** A form that types text which cannot be pasted into a VNC console, such as a long password. */
function TextForm({ disabledReason, onType }: TextFormProps): ReactNode {
  const [text, setText] = useState("");
  const send = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (disabledReason === undefined) {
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
      <Button isSubmit disabledReason={disabledReason}>
        Type it
      </Button>
    </form>
  );
}
