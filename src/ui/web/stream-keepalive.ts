/**
 * Liveness check for the WebSocket of a VNC or serial console. A browser takes minutes to detect a dead one, if it ever does.
 */
import { BEAT_MS } from "../api/console-protocol.ts";

/** Timeouts in heartbeat intervals: until the socket is open, until the server has reached the VM, and between messages. */
const LIMITS = { opening: 2, reaching: 40, flowing: 4 };

/**
 * Calls `onSilence` once if the server is silent for too long. `missedCount` is the number of earlier sockets that
 * never opened; after a few of them the link is assumed to be slow. Returns a function that stops the check.
 */
export function watchSilence(socket: WebSocket, missedCount: number, onSilence: () => void): () => void {
  let beatsLeft = LIMITS.opening + Math.max(0, missedCount - 3);
  socket.addEventListener("open", () => (beatsLeft = LIMITS.reaching));
  socket.addEventListener("message", () => (beatsLeft = LIMITS.flowing));
  const timer = setInterval(() => {
    beatsLeft -= 1;
    if (beatsLeft === 0) {
      onSilence();
    }
  }, BEAT_MS);
  return () => {
    clearInterval(timer);
  };
}
