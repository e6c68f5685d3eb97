/**
 * The agent's HTTP endpoint, for tools on the host and for Prometheus.
 *
 *   GET  /healthz                    200 while the agent runs
 *   GET  /metrics                    Prometheus text
 *   GET  /status                     JSON: the node, its guests with their last reports, its links
 *   GET  /figures?guests=A,B         JSON: the stats of every layer below these guests (node-stats.ts); 400 for a bad list
 *   POST /guests/NAME/switchover     planned switchover; 202 accepted, 409 refused with the reason, 404 no such guest
 *   POST /guests/NAME/start          starts a guest that shut itself down; 202, 409 when it has not
 *   POST /guests/NAME/start-here     the same, but after a clean stop also on the standby; 202, 409
 *   POST /guests/NAME/force-owner?reason=TEXT    makes this replica the owner; 202, 400, 409
 *   POST /guests/NAME/release-volumes            lets the primary overwrite a replica that an override has retired; 202, 409
 *
 * Nothing listens without authentication. The unix socket RUN/agent.sock belongs to the agent's user and has mode 0600:
 * whoever may open it may already do everything. Over TCP there is only mutual TLS, TLS 1.3, certificates of Twinrun's
 * CA that may read metrics (no other node's), and only read-only requests (GET). The operator may read /figures, and
 * nothing else.
 */
import { once } from "node:events";
import { chmodSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type RequestListener, type Server, type ServerResponse } from "node:http";
import { createServer as createSecureServer, type Server as SecureServer } from "node:https";
import type { AddressInfo, Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { NodeStats } from "../monitoring/api/node-stats.ts";
import { parsePeerIdentity } from "../platform/net/peer-identity.ts";
import { mayReadMetrics, type TlsCredentials } from "../platform/net/tls.ts";
import { METRICS_CONTENT_TYPE } from "../platform/telemetry/metrics.ts";
import { admitPeers } from "../platform/net/connection-limit.ts";
import { listenOn } from "../platform/net/listen.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { findOverrideRefusal } from "../replication/core/override-refusal.ts";
import type { GuestRunner } from "./guest-runner.ts";
import type { Endpoint } from "../lib/endpoint.ts";

/** The agent's operations that the endpoint exposes. */
export interface NodeControl {
  formatMetrics(): string;
  readStatus(): unknown;
  readStats(guests: readonly string[]): Promise<NodeStats>;
  findFailoverBlocker(guest: string): string | undefined;
  /** Undefined when there is no such guest. */
  findGuest(
    guest: string,
  ): Pick<GuestRunner, "requestSwitchover" | "startEnded" | "force" | "releaseVolumes" | "readStatus"> | undefined;
}

type HttpReply = { readonly code: number; readonly type: string; readonly body: string };

/** A client's permissions. */
type Access = "change" | "read" | "stats";

const GUESTS_MAX = 1_024;
const GUEST_NAME = /^[-a-z0-9.]{1,63}$/;
/** Space for the longest list of guests, with its commas escaped, and for the usual headers. */
const HEADER_BYTES_MAX = GUESTS_MAX * (63 + "%2C".length) + 16 * 1024;
const REASON_LENGTH_MAX = 512;
const TIMEOUT_MS = 15_000;
const CONNECTIONS_MAX = 64;

export class LocalEndpoint {
  readonly #control: NodeControl;
  readonly #log: Log;
  readonly #servers: (Server | SecureServer)[] = [];

  constructor(control: NodeControl, log: Log) {
    this.#control = control;
    this.#log = log;
  }

  /** The caller holds the agent lock, so an existing socket file is stale. */
  async listenLocally(path: string): Promise<void> {
    rmSync(path, { force: true });
    const server = createServer(
      { maxHeaderSize: HEADER_BYTES_MAX },
      this.#listener(() => "change"),
    );
    server.maxConnections = CONNECTIONS_MAX;
    const previousUmask = process.umask(0o177); // The socket must never exist with a wider mode, not for a moment.
    try {
      await this.#open(server, { path });
    } finally {
      process.umask(previousUmask);
    }
    chmodSync(path, 0o600);
  }

  /** Resolves with the port. */
  async listenSecurely({ host, port }: Endpoint, credentials: TlsCredentials): Promise<number> {
    const readers = new WeakSet<Socket>();
    const server = createSecureServer(
      { ...credentials.material(), requestCert: true, rejectUnauthorized: true, maxHeaderSize: HEADER_BYTES_MAX },
      this.#listener((socket) => (readers.has(socket) ? "read" : "stats")),
    );
    admitPeers(server, CONNECTIONS_MAX, (socket) => {
      if (mayReadMetrics(socket, credentials.identity) && credentials.enforceRevocations(socket) === undefined) {
        readers.add(socket);
      }
      return readers.has(socket) || isOperator(socket);
    });
    credentials.onReloaded((failure) => {
      if (failure === undefined) {
        server.setSecureContext(credentials.material());
      }
    });
    await this.#open(server, { host, port });
    return (server.address() as AddressInfo).port;
  }

  async close(): Promise<void> {
    const closing = this.#servers.map((server) => new Promise((resolve) => server.close(resolve)));
    for (const server of this.#servers) {
      server.closeAllConnections();
    }
    await Promise.all(closing);
  }

  async #open(server: Server | SecureServer, address: Endpoint | { readonly path: string }): Promise<void> {
    server.requestTimeout = TIMEOUT_MS;
    server.headersTimeout = TIMEOUT_MS;
    await ("path" in address ? once(server.listen(address), "listening") : listenOn(server, address));
    server.on("error", (error: Error) => {
      this.#log.error({ error }, "the HTTP endpoint failed");
    });
    this.#servers.push(server);
  }

  #listener(accessOf: (socket: Socket) => Access): RequestListener {
    return (request, response) => {
      Promise.resolve()
        .then(() => this.#route(request, accessOf(request.socket)))
        .catch((error: unknown) => {
          this.#log.error({ error, path: request.url }, "cannot answer a request");
          return messageReply(500, "internal error; see the agent's log");
        })
        .then((reply) => write(response, reply))
        .catch(() => response.destroy());
    };
  }

  #route({ method = "", url = "" }: IncomingMessage, access: Access): Promise<HttpReply> {
    const path = url.split("?", 1)[0] ?? "";
    if (access === "stats" && path !== "/figures") {
      return Promise.resolve(messageReply(403, "the operator may read /figures only; use a monitor's certificate"));
    }
    const action = /^\/guests\/([-a-z0-9.]{1,63})\/(switchover|start|start-here|force-owner|release-volumes)$/.exec(
      path,
    );
    if (action !== null) {
      const refusal = refuseAction(method, access === "change");
      return refusal === undefined
        ? this.#runAction(action[1] ?? "", action[2] ?? "", url.slice(path.length))
        : Promise.resolve(refusal);
    }
    return this.#routeRead(method, path, url.slice(path.length));
  }

  #routeRead(method: string, path: string, query: string): Promise<HttpReply> {
    if (method !== "GET" && method !== "HEAD") {
      return Promise.resolve(messageReply(405, `${path} is read-only: use GET`));
    }
    return path === "/figures" ? this.#readStats(query) : Promise.resolve(this.#read(path));
  }

  /** Without `guests`, the response has only the node's stats. */
  async #readStats(query: string): Promise<HttpReply> {
    const lists = new URLSearchParams(query).getAll("guests");
    const guests = lists.flatMap((list) => (list === "" ? [] : list.split(",")));
    if (guests.length > GUESTS_MAX) {
      return messageReply(400, `guests: ${guests.length} names are too many; ask for at most ${GUESTS_MAX} at a time`);
    }
    const invalidIndex = guests.findIndex((guest) => !GUEST_NAME.test(guest));
    if (invalidIndex !== -1) {
      return messageReply(
        400,
        `guests: name ${invalidIndex + 1} must be 1 to 63 lower-case letters, digits, dots or hyphens, as in guests=web,db`,
      );
    }
    return {
      code: 200,
      type: "application/json",
      body: `${JSON.stringify(await this.#control.readStats(guests))}\n`,
    };
  }

  async #runAction(guest: string, action: string, query: string): Promise<HttpReply> {
    const runner = this.#control.findGuest(guest);
    if (runner === undefined) {
      return messageReply(404, `no VM ${guest} is assigned to this node`);
    }
    if (action === "force-owner") {
      return forceOwner(runner, new URLSearchParams(query).get("reason")?.trim() ?? "");
    }
    if (action === "release-volumes") {
      return runner.releaseVolumes()
        ? messageReply(202, "the volumes are released; the primary overwrites them")
        : messageReply(409, "this replica is not retired: /status shows report.isRetired on the host that has one");
    }
    const { accepted, message } =
      action === "switchover" ? await this.#switchOver(guest, runner) : runner.startEnded(action === "start-here");
    return messageReply(accepted ? 202 : 409, message);
  }

  #switchOver(
    guest: string,
    runner: Pick<GuestRunner, "requestSwitchover">,
  ): ReturnType<GuestRunner["requestSwitchover"]> {
    const message = this.#control.findFailoverBlocker(guest);
    return message === undefined ? runner.requestSwitchover() : Promise.resolve({ accepted: false, message });
  }

  #read(path: string): HttpReply {
    switch (path) {
      case "/healthz":
        return { code: 200, type: "text/plain; charset=utf-8", body: "ok\n" };
      case "/metrics":
        return { code: 200, type: METRICS_CONTENT_TYPE, body: this.#control.formatMetrics() };
      case "/status":
        return {
          code: 200,
          type: "application/json",
          body: `${JSON.stringify(this.#control.readStatus(), null, 2)}\n`,
        };
      default:
        return messageReply(
          404,
          "the routes are /healthz, /metrics, /status, /figures and POST /guests/NAME/switchover, /start, /start-here, /force-owner or /release-volumes",
        );
    }
  }
}

function forceOwner(runner: Pick<GuestRunner, "force" | "readStatus">, why: string): HttpReply {
  if (why === "" || why.length > REASON_LENGTH_MAX) {
    return messageReply(
      400,
      `reason: give 1 to ${REASON_LENGTH_MAX} characters for the quorum's record, as in ?reason=quorum+lost`,
    );
  }
  const { report, peerNode } = runner.readStatus();
  const refusal = findOverrideRefusal(report?.content, peerNode);
  if (refusal !== undefined) {
    return messageReply(409, refusal);
  }
  return runner.force({ who: "the host's administrator", why, at: new Date().toISOString(), term: 0 })
    ? messageReply(
        202,
        "the override is requested; /status shows it as report.override once the quorum has recorded it",
      )
    : messageReply(409, "no engine runs for this VM: start the VM if it is shut down, or see /status");
}

function isOperator(socket: TLSSocket): boolean {
  return socket.authorized && parsePeerIdentity(socket.getPeerCertificate().subjectaltname)?.service === "operator";
}

function refuseAction(method: string, mayChange: boolean): HttpReply | undefined {
  if (method !== "POST") {
    return messageReply(405, "this route performs an action: use POST");
  }
  return mayChange ? undefined : messageReply(403, "network access is read-only; use the unix socket on the host");
}

function messageReply(code: number, message: string): HttpReply {
  return { code, type: "application/json", body: `${JSON.stringify({ message })}\n` };
}

function write(response: ServerResponse, { code, type, body }: HttpReply): void {
  response.writeHead(code, { "content-type": type, "content-length": Buffer.byteLength(body) });
  response.end(body);
}
