/**
 * Proxy for a VM's VNC or serial console, between the browser's WebSocket and one to the API server.
 *
 * The browser's WebSocket is opened first. A browser cannot read why a WebSocket was refused, so a refusal is a close
 * code. A browser also opens one WebSocket at a time, so a slow handshake here would keep its watches from
 * reconnecting.
 *
 * A VM's failed node may also host the operator pod or console pod of this stream, and does not close its connections.
 * So the proxy pings the operator, and sends the page an empty message as a heartbeat.
 */
import type { WebSocket } from "ws";
import { CONSOLE_HEARTBEAT_MS, type ConsoleStreamRequest, STREAM_REFUSED } from "../api/console-protocol.ts";
import { STREAM_API_VERSION, STREAM_CLOSES, STREAM_PROTOCOL } from "../../api/guest-streams.ts";
import type { AccessSource } from "../../platform/kube/access.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure, type KubeFailureCode } from "../../platform/kube/kube-failure.ts";
import { truncateCloseReason, relayMessage } from "../../platform/kube/socket-relay.ts";

const KIND = {
  apiVersion: STREAM_API_VERSION,
  kind: "ProtectedVM",
  plural: "protectedvms",
  namespaced: true,
};

/**
 * The timeout of each attempt. For almost a minute after a node fails, the API server occasionally still routes to that
 * node's operator, so early attempts time out quickly. The later ones allow for a cluster that is merely slow.
 */
const ATTEMPT_TIMEOUTS_MS = [2_000, 2_000, 2_000, 3_000, 6_000, 15_000];
const MISSED_HEARTBEATS_MAX = 4;
/** The codes that `ws` reports for a connection that ended without a code; neither may be sent. */
const RESERVED_CLOSE_CODES = [1_005, 1_006];

const STATUSES: Readonly<Partial<Record<KubeFailureCode, number>>> = {
  Refused: 400,
  Unauthorized: 401,
  Forbidden: 403,
  NotFound: 404,
  Conflict: 409,
  TooManyRequests: 429,
};

/** Closes the page's WebSocket. `status` is the equivalent HTTP status. */
export function refuseStream(page: WebSocket, status: number, message: string): void {
  page.resume(); // A paused socket would not receive the page's close frame.
  page.close(STREAM_REFUSED + status, truncateCloseReason(message));
}

/** Resolves when the stream is connected, or when the refusal has been sent to the page. */
export async function proxyGuestStream(
  page: WebSocket,
  source: AccessSource,
  request: ConsoleStreamRequest,
): Promise<void> {
  const cluster = new Cluster(source);
  const disconnect = new AbortController();
  page.pause(); // Buffers the user's input until the upstream is connected.
  page.once("close", () => {
    disconnect.abort();
    cluster.close();
  });
  try {
    relay(page, await openUpstream(cluster, request, disconnect.signal));
  } catch (error) {
    if (!(error instanceof KubeFailure)) {
      throw error;
    }
    refuseStream(page, STATUSES[error.detail.code] ?? 503, formatError(error, request));
  }
}

async function openUpstream(cluster: Cluster, request: ConsoleStreamRequest, signal: AbortSignal): Promise<WebSocket> {
  const { stream, namespace, name, session, takesOver } = request;
  const options = { query: { session, preserveSession: String(takesOver !== true) }, protocol: STREAM_PROTOCOL };
  const open = (timeoutMs: number | undefined): Promise<WebSocket> =>
    cluster.openStream({ kind: KIND, namespace, name }, stream, options, { signal, timeoutMs });
  for (const timeoutMs of ATTEMPT_TIMEOUTS_MS.slice(0, -1)) {
    try {
      return await open(timeoutMs);
    } catch (error) {
      if (!hasKubeCode(error, "TimedOut")) {
        throw error;
      }
    }
  }
  return open(ATTEMPT_TIMEOUTS_MS.at(-1));
}

function formatError({ detail, message }: KubeFailure, { stream, name }: ConsoleStreamRequest): string {
  if (detail.code === "NotFound" && !detail.says.includes(name)) {
    return `this cluster does not offer the ${stream === "screen" ? "VNC" : stream} console of protected VMs`;
  }
  return "says" in detail ? detail.says : message;
}

function relay(page: WebSocket, upstream: WebSocket): void {
  page.resume();
  if (page.readyState !== page.OPEN) {
    upstream.terminate();
    return;
  }
  let missedHeartbeats = 0;
  const sendHeartbeat = (): void => {
    // Pongs are not read while a slow page applies backpressure.
    missedHeartbeats = upstream.isPaused ? 0 : missedHeartbeats + 1;
    if (missedHeartbeats > MISSED_HEARTBEATS_MAX) {
      upstream.terminate();
      return;
    }
    upstream.ping();
    page.send(Buffer.alloc(0));
  };
  const timer = setInterval(sendHeartbeat, CONSOLE_HEARTBEAT_MS);
  upstream.on("pong", () => (missedHeartbeats = 0));
  upstream.on("message", (data, isBinary) => {
    missedHeartbeats = 0;
    relayMessage(data, upstream, page, isBinary);
  });
  page.on("message", (data, isBinary) => relayMessage(data, page, upstream, isBinary));
  upstream.once("close", (code, reason) => {
    clearInterval(timer);
    page.resume();
    page.close(RESERVED_CLOSE_CODES.includes(code) ? STREAM_CLOSES.broken : code, reason);
  });
  page.once("close", () => {
    upstream.terminate();
  });
  upstream.resume();
  sendHeartbeat();
}
