/** A connection to a VM's VNC or serial console. It reconnects automatically unless the error is permanent. */
import { useCallback, useEffect, useRef, useState } from "react";
import { backOff } from "../../lib/backoff.ts";
import { STREAM_REFUSED } from "../api/console-protocol.ts";
import { reconnectPolicyOf, STREAM_CLOSES, STREAM_PROTOCOL } from "../../api/guest-streams.ts";
import { useConsole } from "./live.tsx";
import { openSocket } from "./api-client.ts";
import { watchSocketLiveness } from "./stream-keepalive.ts";

export type StreamState = {
  readonly phase: "connecting" | "open" | "ended";
  /** The status text for the user. */
  readonly message: string;
  /** Another user has the stream, and it can be taken over. */
  readonly isTaken: boolean;
  readonly isReconnected?: boolean;
  /** A message with the VM's new node, if the previous connection ended because of a failover or switchover. */
  readonly move?: string | undefined;
};

/** Attaches a viewer to a connecting socket. Returns a function that detaches it. */
export type AttachStream = (socket: WebSocket) => () => void;

type Target = { readonly stream: "screen" | "serial"; readonly namespace: string; readonly name: string };

/** For some time after a node fails, every other attempt may be routed to it, so the first retries do not back off. */
const QUICK_ATTEMPTS = 8;
const BACKOFF_MIN_MS = 500;
const BACKOFF_MAX_MS = 30_000;

/** Refusals that a retry would not fix. */
const PERMANENT_CLOSE_CODES = new Set([400, 401, 403, 404, 409].map((status) => STREAM_REFUSED + status));
const isTaken = (code: number): boolean => code === STREAM_CLOSES.takenOver || code === STREAM_REFUSED + 409;
/** The operator's advice is for people whose viewer does not reconnect automatically. */
const dropAdvice = (reason: string): string => reason.replace(/: connect again$/, "");
const findBackoffMs = (failedCount: number): number =>
  backOff({ firstMs: BACKOFF_MIN_MS, maxMs: BACKOFF_MAX_MS }, Math.max(0, failedCount - QUICK_ATTEMPTS));

export function useGuestStream(
  { stream, namespace, name }: Target,
  attach: AttachStream,
): readonly [StreamState, (takesOver: boolean) => void] {
  const { cluster } = useConsole();
  const [state, setState] = useState<StreamState>({ phase: "connecting", message: "Connecting", isTaken: false });
  const [attempt, setAttempt] = useState({ takesOver: false });
  const session = useRef(crypto.randomUUID());
  const connect = useCallback((takesOver: boolean) => {
    setAttempt({ takesOver });
  }, []);
  useEffect(() => {
    let timer: number | undefined;
    let release = (): void => undefined;
    let failedCount = 0;
    let wasOpen = false;
    let move: string | undefined;
    let { takesOver } = attempt;
    const open = (): void => {
      const query = new URLSearchParams({ stream, cluster, namespace, name, session: session.current });
      if (takesOver) {
        query.set("takesOver", "true");
      }
      takesOver = false;
      const socket = openSocket(`/api/stream?${query}`, STREAM_PROTOCOL);
      socket.binaryType = "arraybuffer";
      const listening = new AbortController();
      const { signal } = listening;
      const onConnected = (): void => {
        failedCount = 0;
        setState({ phase: "open", message: "Connected", isTaken: false, isReconnected: wasOpen, move });
        wasOpen = true;
        move = undefined;
      };
      const onClosed = ({ code, reason }: Pick<CloseEvent, "code" | "reason">): void => {
        release();
        release = () => undefined;
        const retry = PERMANENT_CLOSE_CODES.has(code) ? "never" : reconnectPolicyOf(code);
        if (retry === "never") {
          setState({ phase: "ended", message: reason, isTaken: isTaken(code) });
          return;
        }
        const message = reason === "" ? "Connection lost" : dropAdvice(reason);
        move = code === STREAM_CLOSES.moved ? message : move;
        setState({ phase: "connecting", message: `${message}. Reconnecting`, isTaken: false });
        timer = setTimeout(open, retry === "atOnce" ? 0 : findBackoffMs(failedCount));
        failedCount += 1;
      };
      socket.addEventListener("message", onConnected, { once: true, signal });
      socket.addEventListener("close", onClosed, { signal });
      const unwatch = watchSocketLiveness(socket, failedCount, () => {
        onClosed({ code: STREAM_CLOSES.broken, reason: "" });
      });
      const detach = attach(socket);
      release = () => {
        listening.abort();
        unwatch();
        detach();
        socket.close();
      };
    };
    open();
    return () => {
      clearTimeout(timer);
      release();
      timer = undefined;
    };
  }, [attempt, attach, cluster, name, namespace, stream]);
  return [state, connect];
}
