/**
 * WebSocket keepalive. Pings so that proxies do not consider the socket idle, and terminates it after 30 s without
 * traffic, because a node that loses power does not close its connections.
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
