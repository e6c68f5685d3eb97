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
import { type WebSocket } from "ws";
import { BEAT_MS, type ConsoleStreamRequest, STREAM_REFUSED } from "../api/console-protocol.ts";
import { STREAM_API_VERSION, STREAM_CLOSES, STREAM_PROTOCOL } from "../../api/guest-streams.ts";
import { type AccessSource } from "../../platform/kube/access.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure, type KubeFailureCode } from "../../platform/kube/kube-failure.ts";
import { cutCloseReason, relayMessage } from "../../platform/kube/socket-relay.ts";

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
const ATTEMPTS_MS = [2_000, 2_000, 2_000, 3_000, 6_000, 15_000];
const SILENT_BEATS_MAX = 4;
/** The codes that `ws` reports for a connection that ended without a code; neither may be sent. */
const NO_CODES = [1_005, 1_006];

const STATUSES: Readonly<Partial<Record<KubeFailureCode, number>>> = {
  Refused: 400,
  Unauthorized: 401,
  Forbidden: 403,
  NotFound: 404,
  Conflict: 409,
  TooManyRequests: 429,
};

/** Closes the page's WebSocket. `status` is the equivalent HTTP status. */
export function refuseStream(page: WebSocket, status: number, says: string): void {
  page.resume(); // A paused socket would not receive the page's close frame.
  page.close(STREAM_REFUSED + status, cutCloseReason(says));
}

/** Resolves when the stream is connected, or when the refusal has been sent to the page. */
export async function joinGuestStream(
  page: WebSocket,
  source: AccessSource,
  wanted: ConsoleStreamRequest,
): Promise<void> {
  const cluster = new Cluster(source);
  const leaving = new AbortController();
  page.pause(); // Buffers the user's input until the upstream is connected.
  page.once("close", () => {
    leaving.abort();
    cluster.close();
  });
  try {
    relay(page, await openFar(cluster, wanted, leaving.signal));
  } catch (error) {
    if (!(error instanceof KubeFailure)) {
      throw error;
    }
    refuseStream(page, STATUSES[error.detail.code] ?? 503, explain(error, wanted));
  }
}

async function openFar(cluster: Cluster, wanted: ConsoleStreamRequest, signal: AbortSignal): Promise<WebSocket> {
  const { stream, namespace, name, session, takesOver } = wanted;
  const wish = { query: { session, preserveSession: String(takesOver !== true) }, protocol: STREAM_PROTOCOL };
  const open = (timeoutMs: number | undefined): Promise<WebSocket> =>
    cluster.openStream({ kind: KIND, namespace, name }, stream, wish, { signal, timeoutMs });
  for (const timeoutMs of ATTEMPTS_MS.slice(0, -1)) {
    try {
      return await open(timeoutMs);
    } catch (error) {
      if (!hasKubeCode(error, "TimedOut")) {
        throw error;
      }
    }
  }
  return open(ATTEMPTS_MS.at(-1));
}

function explain({ detail, message }: KubeFailure, { stream, name }: ConsoleStreamRequest): string {
  if (detail.code === "NotFound" && !detail.says.includes(name)) {
    return `this cluster does not offer the ${stream === "screen" ? "VNC" : stream} console of protected VMs`;
  }
  return "says" in detail ? detail.says : message;
}

function relay(page: WebSocket, far: WebSocket): void {
  page.resume();
  if (page.readyState !== page.OPEN) {
    far.terminate();
    return;
  }
  let silentBeats = 0;
  const beat = (): void => {
    // Pongs are not read while a slow page applies backpressure.
    silentBeats = far.isPaused ? 0 : silentBeats + 1;
    if (silentBeats > SILENT_BEATS_MAX) {
      far.terminate();
      return;
    }
    far.ping();
    page.send(Buffer.alloc(0));
  };
  const timer = setInterval(beat, BEAT_MS);
  far.on("pong", () => (silentBeats = 0));
  far.on("message", (data, isBinary) => {
    silentBeats = 0;
    relayMessage(data, far, page, isBinary);
  });
  page.on("message", (data, isBinary) => {
    relayMessage(data, page, far, isBinary);
  });
  far.once("close", (code, reason) => {
    clearInterval(timer);
    page.resume();
    page.close(NO_CODES.includes(code) ? STREAM_CLOSES.broken : code, reason);
  });
  page.once("close", () => {
    far.terminate();
  });
  far.resume();
  beat();
}
