/**
 * WebSocket keepalive. Pings so that proxies do not consider the socket idle, and terminates it after 30 s without
 * traffic, because a node that loses power does not close its connections.
 */
import type { WebSocket } from "ws";

const PING_INTERVAL_MS = 10_000;
const IDLE_TIMEOUT_MS = 30_000;

export function startKeepalive(socket: WebSocket): void {
  let lastSeenAtMs = performance.now();
  const onActivity = (): void => {
    lastSeenAtMs = performance.now();
  };
  socket.on("message", onActivity).on("pong", onActivity).on("ping", onActivity);
  const timer = setInterval(() => {
    if (performance.now() - lastSeenAtMs >= IDLE_TIMEOUT_MS) {
      socket.terminate();
    } else if (socket.readyState === socket.OPEN) {
      socket.ping();
    }
  }, PING_INTERVAL_MS);
  socket.once("close", () => clearInterval(timer));
}
