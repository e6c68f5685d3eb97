/**
 * Pings a WebSocket, so that nothing between takes it for idle, and ends it when nothing has been heard for half a minute: a node
 * that lost power says no goodbye.
 */
import { type WebSocket } from "ws";

const PING_EVERY_MS = 10_000;
const SILENCE_MS = 30_000;

export function keepPulse(socket: WebSocket): void {
  let heardAtMs = performance.now();
  const hear = (): void => {
    heardAtMs = performance.now();
  };
  socket.on("message", hear).on("pong", hear).on("ping", hear);
  const timer = setInterval(() => {
    if (performance.now() - heardAtMs >= SILENCE_MS) {
      socket.terminate();
    } else if (socket.readyState === socket.OPEN) {
      socket.ping();
    }
  }, PING_EVERY_MS);
  socket.once("close", () => {
    clearInterval(timer);
  });
}
