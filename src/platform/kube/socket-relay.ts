/** What a process needs that joins one WebSocket to another. */
import { type RawData, type WebSocket } from "ws";

/** So much may wait for a slow receiver before the sender is slowed down. */
const WAITING_BYTES_MAX = 1024 * 1024;
/** A WebSocket takes no longer reason for its end. */
const REASON_BYTES_MAX = 123;

/** Bytes go on as a message of their own. A receiver that is slow slows down the sender. */
export function relayMessage(data: RawData, from: WebSocket, to: WebSocket, binary = true): void {
  if (to.readyState !== to.OPEN) {
    return;
  }
  to.send(data, { binary }, () => {
    if (from.isPaused && to.bufferedAmount < WAITING_BYTES_MAX) {
      from.resume();
    }
  });
  if (to.bufferedAmount >= WAITING_BYTES_MAX) {
    from.pause();
  }
}

/** Shortens a close reason without cutting a character in two. */
export function cutCloseReason(text: string): string {
  const bytes = Buffer.from(text);
  return bytes.length <= REASON_BYTES_MAX
    ? text
    : bytes
        .subarray(0, REASON_BYTES_MAX)
        .toString()
        .replace(/\uFFFD$/, "");
}
