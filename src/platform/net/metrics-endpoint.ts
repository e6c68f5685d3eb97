/** Prometheus endpoint (`GET /metrics`) over mutual TLS, for monitors and for clients with the server's own identity. */
import { createServer } from "node:https";
import type { Endpoint } from "../../lib/endpoint.ts";
import { METRICS_CONTENT_TYPE } from "../telemetry/metrics.ts";
import { admitPeers } from "./connection-limit.ts";
import { type HttpsListener, listenHttps } from "./https-listener.ts";
import { mayReadMetrics, type TlsCredentials } from "./tls.ts";

const TIMEOUT_MS = 15_000;
const CONNECTIONS_MAX = 64;

export async function openMetricsEndpoint(
  endpoint: Endpoint,
  credentials: TlsCredentials,
  formatMetrics: () => string,
): Promise<HttpsListener> {
  const server = createServer(
    { ...credentials.material(), requestCert: true, rejectUnauthorized: true },
    ({ method, url = "" }, response) => {
      const isKnown = method === "GET" && url.split("?", 1)[0] === "/metrics";
      response
        .writeHead(isKnown ? 200 : 404, { "content-type": isKnown ? METRICS_CONTENT_TYPE : "text/plain" })
        .end(isKnown ? formatMetrics() : "use GET /metrics\n");
    },
  );
  server.requestTimeout = TIMEOUT_MS;
  server.headersTimeout = TIMEOUT_MS;
  admitPeers(
    server,
    CONNECTIONS_MAX,
    (socket) => mayReadMetrics(socket, credentials.identity) && credentials.enforceRevocations(socket) === undefined,
  );
  return listenHttps(server, endpoint, credentials);
}
