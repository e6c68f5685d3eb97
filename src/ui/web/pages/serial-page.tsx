/** The guest's first serial line, in a terminal. It stays open when the guest changes sides. */
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { type ReactNode, useCallback, useEffect, useRef } from "react";
import { useTitle } from "../live.tsx";
import { type AttachStream, useGuestStream } from "../guest-stream.ts";
import { GuestFrame } from "../components/guest-frame.tsx";
import { StreamHead } from "../components/stream-head.tsx";
import { type MachineAddress } from "../route.ts";

stampStyles();

/**
 * The terminal makes style elements and knows of no nonce, without which the page's policy refuses them. The nonce has to be there
 * before the element is in the page: one that was refused stays without rules.
 */
/* eslint-disable @typescript-eslint/no-deprecated, @typescript-eslint/no-unnecessary-type-assertion -- all forms of createElement */
function stampStyles(): void {
  const nonce = document.querySelector<HTMLMetaElement>('meta[name="style-nonce"]')?.nonce ?? "";
  const make = document.createElement.bind(document) as (tag: string, options?: ElementCreationOptions) => HTMLElement;
  document.createElement = ((tag: string, options?: ElementCreationOptions): HTMLElement => {
    const element = make(tag, options);
    if (tag === "style") {
      element.nonce = nonce;
    }
    return element;
  }) as typeof document.createElement;
}

/* eslint-enable @typescript-eslint/no-deprecated, @typescript-eslint/no-unnecessary-type-assertion */

export function SerialPage({ namespace, name }: MachineAddress): ReactNode {
  useTitle(`Serial line of ${name}`);
  const place = useRef<HTMLDivElement>(null);
  const terminal = useRef<Terminal | undefined>(undefined);
  useEffect(() => {
    if (place.current === null) {
      return undefined;
    }
    const opened = new Terminal({ screenReaderMode: true, scrollback: 5_000 });
    const fit = new FitAddon();
    opened.loadAddon(fit);
    opened.open(place.current);
    opened.textarea?.setAttribute("tabindex", "-1"); // The terminal would keep a user who only tabs through the page.
    terminal.current = opened;
    const observer = new ResizeObserver(() => {
      fit.fit();
    });
    observer.observe(place.current);
    return () => {
      observer.disconnect();
      opened.dispose();
      terminal.current = undefined;
    };
  }, []);
  const attach: AttachStream = useCallback((socket) => {
    socket.addEventListener("message", ({ data }: MessageEvent<ArrayBuffer | string>) => {
      // Text is a sentence for the person, and no output of the guest.
      terminal.current?.write(typeof data === "string" ? `\r\n[${data}]\r\n` : new Uint8Array(data));
    });
    const typing = terminal.current?.onData((text) => {
      if (socket.readyState === WebSocket.OPEN) {
        socket.send(new TextEncoder().encode(text));
      }
    });
    return () => {
      typing?.dispose();
    };
  }, []);
  const [state, connect] = useGuestStream({ stream: "serial", namespace, name }, attach);
  return (
    <>
      <StreamHead
        title={`Serial line of ${name}`}
        namespace={namespace}
        name={name}
        state={state}
        onConnect={connect}
      />
      <GuestFrame
        place={place}
        refused={state.phase === "open" ? undefined : "The serial line is not connected."}
        onEnter={() => terminal.current?.focus()}
      />
    </>
  );
}
