/**
 * Liveness check for the WebSocket of a VNC or serial console. A browser takes minutes to detect a dead one, if it ever does.
 */
import { CONSOLE_HEARTBEAT_MS } from "../api/console-protocol.ts";

/** Timeouts in heartbeat intervals: until the socket is open, until the server has reached the VM, and between messages. */
const TIMEOUTS = { opening: 2, connecting: 40, idle: 4 };

/**
 * Calls `onTimeout` once if the server is silent for too long. `missedCount` is the number of earlier sockets that
 * never opened; after a few of them the link is assumed to be slow. Returns a function that stops the check.
 */
export function watchSocketLiveness(socket: WebSocket, missedCount: number, onTimeout: () => void): () => void {
  let ticksLeft = TIMEOUTS.opening + Math.max(0, missedCount - 3);
  socket.addEventListener("open", () => (ticksLeft = TIMEOUTS.connecting));
  socket.addEventListener("message", () => (ticksLeft = TIMEOUTS.idle));
  const timer = setInterval(() => {
    ticksLeft -= 1;
    if (ticksLeft === 0) {
      onTimeout();
    }
  }, CONSOLE_HEARTBEAT_MS);
  return () => {
    clearInterval(timer);
  };
}
