/**
 * Prober server: `POST /round` over mutual TLS, for the operator only. Connections with any other certificate are closed.
 *
 * 200: the results; 400: invalid assignment; 404: any other request; 413: the assignment is too long.
 */
import type { IncomingMessage } from "node:http";
import { createServer } from "node:https";
import { InputFailure } from "../../api/checked-input.ts";
import { parseProbeAssignment, type ProbeAssignment } from "../api/prober-protocol.ts";
import type { HostPort } from "../../lib/host-port.ts";
import { readBoundedBody } from "../../platform/net/bounded-body.ts";
import { type HttpsListener, listenHttps } from "../../platform/net/https-listener.ts";
import { parsePeerIdentity } from "../../platform/net/peer-identity.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import { admitPeers } from "../../platform/net/connection-limit.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { Prober } from "./prober.ts";

type ServerOptions = {
  readonly listen: HostPort;
  readonly credentials: TlsCredentials;
  readonly prober: Prober;
  readonly log: Log;
};
type HttpReply = { readonly status: number; readonly body: unknown };

const ASSIGNMENT_BYTES_MAX = 4 * 1024 * 1024;
const TIMEOUT_MS = 10_000;
const IDLE_MS = 60_000;
const CONNECTIONS_MAX = 64;

export function openProberServer({ listen, credentials, prober, log }: ServerOptions): Promise<HttpsListener> {
  // Assignments rarely change, and validating one costs more than responding to it.
  let last: { readonly text: string; readonly assignment: ProbeAssignment } | undefined;
  const respond = (text: string): HttpReply => {
    try {
      last = last?.text === text ? last : { text, assignment: parseProbeAssignment(JSON.parse(text)) };
    } catch (error) {
      const message =
        error instanceof InputFailure ? error.message.slice(0, 2_048) : "the operator's probe assignment is not JSON";
      log.warn({}, message);
      return { status: 400, body: message };
    }
    return { status: 200, body: prober.round(last.assignment) };
  };
  const settings = { requestCert: true, rejectUnauthorized: true };
  const server = createServer({ ...credentials.material(), ...settings }, (request, response) => {
    // A request may arrive in one packet with the handshake of a connection that has been closed for its certificate.
    if (request.socket.destroyed) {
      return;
    }
    const reply = (text: string | HttpReply): void => {
      const { status, body } = typeof text === "string" ? respond(text) : text;
      response.statusCode = status;
      response.shouldKeepAlive &&= status === 200;
      response.setHeader("content-type", "application/json").end(JSON.stringify(body));
    };
    readAssignment(request).then(reply, () => response.destroy());
  });
  server.requestTimeout = TIMEOUT_MS;
  server.headersTimeout = TIMEOUT_MS;
  server.keepAliveTimeout = IDLE_MS;
  admitPeers(
    server,
    CONNECTIONS_MAX,
    (socket) => parsePeerIdentity(socket.getPeerCertificate().subjectaltname)?.service === "operator",
    TIMEOUT_MS,
  );
  return listenHttps(server, listen, credentials);
}

/** Returns the request body, or the error response. */
async function readAssignment(request: IncomingMessage): Promise<string | HttpReply> {
  if (request.method !== "POST" || request.url !== "/round") {
    return { status: 404, body: "only POST /round is supported" };
  }
  const text = await readBoundedBody(request, ASSIGNMENT_BYTES_MAX);
  return text ?? { status: 413, body: `a probe assignment has at most ${ASSIGNMENT_BYTES_MAX} bytes` };
}
