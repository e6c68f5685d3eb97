/** WebSocket relay helpers. */
import type { RawData, WebSocket } from "ws";

/** The buffered amount at which the sender is paused. */
const BUFFERED_BYTES_MAX = 1024 * 1024;
/** The protocol's limit for a close reason. */
const REASON_BYTES_MAX = 123;

/** Forwards one message, with backpressure. */
export function relayMessage(data: RawData, from: WebSocket, to: WebSocket, binary = true): void {
  if (to.readyState !== to.OPEN) {
    return;
  }
  to.send(data, { binary }, () => {
    if (from.isPaused && to.bufferedAmount < BUFFERED_BYTES_MAX) {
      from.resume();
    }
  });
  if (to.bufferedAmount >= BUFFERED_BYTES_MAX) {
    from.pause();
  }
}

/** Shortens a close reason without cutting a character in two. */
export function truncateCloseReason(text: string): string {
  const bytes = Buffer.from(text);
  return bytes.length <= REASON_BYTES_MAX
    ? text
    : bytes
        .subarray(0, REASON_BYTES_MAX)
        .toString()
        .replace(/\uFFFD$/, "");
}
