/** The VM's first serial port, in a terminal. It stays open across a failover or switchover. */
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { type ReactNode, useCallback, useEffect, useRef } from "react";
import { useTitle } from "../live.tsx";
import { type AttachStream, useGuestStream } from "../guest-stream.ts";
import { GuestFrame } from "../components/guest-frame.tsx";
import { StreamHead } from "../components/stream-head.tsx";
import type { VmAddress } from "../route.ts";

addNonceToStyles();

/**
 * The terminal creates style elements without a nonce, which the Content Security Policy would block. The nonce must be
 * set before the element is inserted: a blocked element never gets its rules.
 */
/* eslint-disable @typescript-eslint/no-unnecessary-type-assertion -- all forms of createElement */
function addNonceToStyles(): void {
  const nonce = document.querySelector<HTMLMetaElement>('meta[name="style-nonce"]')?.nonce ?? "";
  const createElement = document.createElement.bind(document) as (
    tag: string,
    options?: ElementCreationOptions,
  ) => HTMLElement;
  document.createElement = ((tag: string, options?: ElementCreationOptions): HTMLElement => {
    const element = createElement(tag, options);
    if (tag === "style") {
      element.nonce = nonce;
    }
    return element;
  }) as typeof document.createElement;
}

/* eslint-enable @typescript-eslint/no-unnecessary-type-assertion */

export function SerialPage({ namespace, name }: VmAddress): ReactNode {
  useTitle(`Serial console of ${name}`);
  const container = useRef<HTMLDivElement>(null);
  const terminal = useRef<Terminal | undefined>(undefined);
  useEffect(() => {
    if (container.current === null) {
      return undefined;
    }
    const opened = new Terminal({ screenReaderMode: true, scrollback: 5_000 });
    const fit = new FitAddon();
    opened.loadAddon(fit);
    opened.open(container.current);
    opened.textarea?.setAttribute("tabindex", "-1"); // Otherwise the terminal would trap a user who tabs through the page.
    terminal.current = opened;
    const observer = new ResizeObserver(() => {
      fit.fit();
    });
    observer.observe(container.current);
    return () => {
      observer.disconnect();
      opened.dispose();
      terminal.current = undefined;
    };
  }, []);
  const attach: AttachStream = useCallback((socket) => {
    socket.addEventListener("message", ({ data }: MessageEvent<ArrayBuffer | string>) => {
      // A text frame is a status message for the user, not guest output.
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
        title={`Serial console of ${name}`}
        namespace={namespace}
        name={name}
        state={state}
        onConnect={connect}
      />
      <GuestFrame
        container={container}
        disabledReason={state.phase === "open" ? undefined : "The serial console is not connected."}
        onEnter={() => terminal.current?.focus()}
      />
    </>
  );
}
