/**
 * The tab's watch WebSocket, which reconnects for as long as the tab is open.
 *
 * People open the console when a node has failed, and that node may have hosted this console replica. It does not close
 * its connections, and for almost a minute Kubernetes still routes some new ones to it. So silence is detected within
 * seconds, and the first retries are short and frequent. A silent socket is kept until another is open, because its
 * server may only be busy.
 */
import { CONSOLE_HEARTBEAT_MS, WATCH_PROTOCOL } from "../api/console-protocol.ts";
import { openSocket, renewSession } from "./api-client.ts";

export type WatchConnectionListener = {
  /** A new socket is open, and its server has no watches yet. */
  readonly onOpen: () => void;
  readonly onMessage: (text: string) => void;
  /** The server cannot be reached. Called again after each failed attempt. */
  readonly onUnreachable: () => void;
};

/** Silence is counted in ticks, not wall time, so that a busy page is not mistaken for a dead server. */
const TICK_MS = CONSOLE_HEARTBEAT_MS / 2;
const SUSPECT_TICKS = 5;
const UNREACHABLE_TICKS = 14;
const QUICK_ATTEMPTS = 8;
const QUICK_RETRY_MS = 100;
const ATTEMPT_MIN_MS = 750;
const WAIT_MAX_MS = 30_000;

export class WatchConnection {
  readonly #listener: WatchConnectionListener;
  #socket: WebSocket | undefined;
  #candidate: WebSocket | undefined;
  /** Ends the candidate's attempt, or the pause before the next one. */
  #timer: number | undefined;
  #silentTicks = 0;
  #failedCount = 0;
  /** The last socket's connect time. An attempt times out after three times as long. */
  #openedInMs = 1_000;
  #nextAttemptAtMs = 0;

  constructor(listener: WatchConnectionListener) {
    this.#listener = listener;
    this.#attempt();
    setInterval(() => {
      this.#tick();
    }, TICK_MS);
    addEventListener("online", () => {
      this.connectNow();
    });
  }

  /** The time of the next attempt; 0 if none is scheduled. */
  get nextAttemptAtMs(): number {
    return this.#nextAttemptAtMs;
  }

  connectNow(): void {
    if (this.#nextAttemptAtMs !== 0) {
      this.#attempt();
    }
  }

  /** Drops the message if no socket is open. The caller resends in `onOpen`. */
  send(text: string): void {
    if (this.#socket?.readyState === WebSocket.OPEN) {
      this.#socket.send(text);
    }
  }

  #tick(): void {
    this.#silentTicks += 1;
    if (this.#silentTicks === SUSPECT_TICKS && this.#timer === undefined) {
      this.#attempt();
    }
    if (this.#silentTicks === UNREACHABLE_TICKS) {
      this.#socket?.close();
      this.#socket = undefined;
      this.#listener.onUnreachable();
    }
  }

  #attempt(): void {
    this.#endAttempt();
    // The token may have expired while the computer was asleep.
    const timer = setTimeout(() => {
      void renewSession().then(() => {
        if (this.#timer === timer) {
          this.#open();
        }
      });
    });
    this.#timer = timer;
  }

  #open(): void {
    const startedAtMs = performance.now();
    const socket = openSocket("/api/watch", WATCH_PROTOCOL);
    this.#candidate = socket;
    const limitMs = Math.max(ATTEMPT_MIN_MS, 3 * this.#openedInMs) * this.#backoffFactor();
    this.#timer = setTimeout(this.#fail.bind(this), Math.min(WAIT_MAX_MS, limitMs));
    socket.addEventListener("open", () => {
      this.#openedInMs = performance.now() - startedAtMs;
      this.#socket?.close();
      this.#socket = socket;
      this.#candidate = undefined;
      this.#markAlive();
      this.#listener.onOpen();
    });
    socket.addEventListener("message", ({ data }) => {
      if (socket === this.#socket) {
        this.#failedCount = 0;
        this.#markAlive();
        this.#listener.onMessage(String(data));
      }
    });
    socket.addEventListener("close", () => {
      if (socket === this.#socket || socket === this.#candidate) {
        this.#socket = socket === this.#socket ? undefined : this.#socket;
        this.#fail();
      }
    });
  }

  #markAlive(): void {
    this.#silentTicks = 0;
    this.#endAttempt();
  }

  #fail(): void {
    this.#endAttempt();
    this.#failedCount += 1;
    const isQuick = this.#failedCount < QUICK_ATTEMPTS;
    const delayMs = isQuick ? QUICK_RETRY_MS : Math.min(WAIT_MAX_MS, 1_000 * this.#backoffFactor());
    this.#nextAttemptAtMs = Date.now() + delayMs;
    this.#timer = setTimeout(this.#attempt.bind(this), delayMs);
    if (!isQuick && this.#socket === undefined) {
      this.#listener.onUnreachable();
    }
  }

  /** Doubles with each failure after the quick attempts. */
  #backoffFactor(): number {
    return 2 ** Math.max(0, this.#failedCount - QUICK_ATTEMPTS);
  }

  #endAttempt(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#nextAttemptAtMs = 0;
    const candidate = this.#candidate;
    this.#candidate = undefined;
    candidate?.close();
  }
}
