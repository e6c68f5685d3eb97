/** Finds out that the WebSocket of a screen or a serial line is dead: a browser would need minutes for that, or never notice. */
import { BEAT_MS } from "../api/console-protocol.ts";

/**
 * The time limits in beats: until the socket is open, until the server has reached the guest, and between two signs of
 * life.
 */
const LIMITS = { opening: 2, reaching: 40, flowing: 4 };

/**
 * Calls `onSilence` once if the server is silent for too long. `missedCount` says how many sockets before this one never opened;
 * after a few of them the line is taken to be slow. Returns the way to end it.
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
