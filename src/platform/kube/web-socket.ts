/** WebSocket client for the API server's streaming subresources. */
import type { Agent } from "node:http";
import { WebSocket } from "ws";
import { aborted, type KubeFailure, parseConnectionFailure, parseRefusal, timedOut } from "./kube-failure.ts";
import { type Access, resolvePath } from "./server-access.ts";

export type WebSocketRequest = {
  readonly path: string;
  readonly query: readonly [name: string, value: string][];
  /** Subprotocols, the preferred one first. */
  readonly protocols: readonly string[];
};

/** The signal ends the attempt to connect, not the connection. */
export type WebSocketOptions = { readonly signal?: AbortSignal | undefined; readonly timeoutMs: number };

const REFUSAL_LENGTH_MAX = 4_096;
/** Larger than any message that a streaming server sends. */
const MESSAGE_BYTES_MAX = 16 * 1024 * 1024;

/**
 * Resolves when the connection is open. It is paused, so that no message is lost: `resume()` it when the listeners are there. Rejects
 * with a {@link KubeFailure}.
 */
export function openWebSocket(
  { server, tls, headers }: Access,
  agent: Agent,
  { path, query, protocols }: WebSocketRequest,
  { signal, timeoutMs }: WebSocketOptions,
): Promise<WebSocket> {
  const request = `GET ${path}`;
  const url = resolvePath(server, path);
  url.protocol = server.protocol === "https:" ? "wss:" : "ws:";
  url.search = new URLSearchParams([...query]).toString();
  return new Promise((resolve, reject) => {
    if (signal?.aborted === true) {
      reject(aborted(request));
      return;
    }
    const socket = new WebSocket(url, [...protocols], {
      ...tls,
      agent,
      handshakeTimeout: timeoutMs,
      maxPayload: MESSAGE_BYTES_MAX,
      perMessageDeflate: false,
      headers: headers as Record<string, string>,
    });
    const fail = (failure: KubeFailure): void => {
      signal?.removeEventListener("abort", abort);
      reject(failure);
      socket.terminate();
    };
    const abort = (): void => fail(aborted(request));
    signal?.addEventListener("abort", abort);
    socket.on("error", (error) => {
      const isTimeout = error.message.includes("handshake has timed out");
      fail(isTimeout ? timedOut(request, timeoutMs) : parseConnectionFailure(error, server.host));
    });
    socket.on("unexpected-response", (_sent, response) => {
      let body = "";
      response.setEncoding("utf8").on("data", (part: string) => (body = (body + part).slice(0, REFUSAL_LENGTH_MAX)));
      response.on("close", () => fail(parseRefusal({ request, status: response.statusCode ?? 0, body })));
    });
    socket.once("open", () => {
      socket.pause();
      signal?.removeEventListener("abort", abort);
      socket.removeAllListeners("error");
      // Errors are ignored until the caller adds its listeners. It still sees the close event that follows.
      socket.on("error", () => undefined);
      resolve(socket);
    });
  });
}
