/**
 * Minimal Lease client for the quorum's Lease store, scoped to one namespace.
 *
 * It bypasses Cluster for two reasons. The store must know whether a failed request may have been executed. And a
 * connection to an API server that lost power must be dropped within a fraction of a second, along with the idle
 * connections to the same host. It never retries.
 */
import { Agent, type RequestOptions } from "node:https";
import { messageOf } from "../../lib/failure.ts";
import { sendBoundedRequest } from "../net/bounded-request.ts";
import type { Access, AccessSource } from "./access.ts";
import { resolvePath } from "./server-access.ts";

/** The quorum declares the same two types (replication/quorum/lease-store.ts), because neither module may import the other. */
type LeaseRequest =
  | { readonly tag: "read"; readonly name: string }
  /** Lists one Lease; the reply has the number of the others. */
  | { readonly tag: "count" }
  | { readonly tag: "create"; readonly lease: object }
  | { readonly tag: "patch"; readonly name: string; readonly patch: object };

type LeaseReply =
  | { readonly tag: "answered"; readonly status: number; readonly body: unknown }
  /** If `mayBeApplied` is false, the request cannot have reached the server. */
  | { readonly tag: "failed"; readonly mayBeApplied: boolean; readonly why: string };

const responseLengthMax = 1024 * 1024;
const fieldManager = "twinrun-quorum";

export class LeaseClient {
  readonly #source: AccessSource;
  readonly #path: string;
  #agent = createAgent();

  constructor(source: AccessSource, namespace: string) {
    this.#source = source;
    this.#path = `/apis/coordination.k8s.io/v1/namespaces/${encodeURIComponent(namespace)}/leases`;
  }

  async send(request: LeaseRequest, timeoutMs: number): Promise<LeaseReply> {
    let access: Access;
    try {
      access = await this.#source.read();
    } catch (error) {
      return { tag: "failed", mayBeApplied: false, why: messageOf(error) };
    }
    const reply = await this.#exchange(request, access, timeoutMs);
    if (reply.tag === "answered" ? reply.status === 401 : !reply.mayBeApplied) {
      this.#source.invalidate(); // The token or the CA may have been rotated.
    }
    return reply;
  }

  close(): void {
    this.#agent.destroy();
  }

  async #exchange(request: LeaseRequest, access: Access, timeoutMs: number): Promise<LeaseReply> {
    const agent = this.#agent;
    const body = encodeBody(request);
    const options = { ...optionsOf(request, access, body), agent, body, timeoutMs, responseLengthMax };
    const reply = await sendBoundedRequest(this.#urlOf(request, access.server), options);
    if (reply.tag === "answered") {
      return { tag: "answered", status: reply.status, body: parseBody(reply.text) };
    }
    if (reply.isTimeout) {
      this.#resetConnections(agent);
    }
    return { tag: "failed", mayBeApplied: reply.isSent, why: `API server at ${access.server.host}: ${reply.why}` };
  }

  #urlOf(request: LeaseRequest, server: URL): URL {
    const name = "name" in request ? `/${encodeURIComponent(request.name)}` : "";
    const url = resolvePath(server, this.#path + name);
    if (request.tag === "count") {
      url.searchParams.set("limit", "1");
    } else if (request.tag !== "read") {
      url.searchParams.set("fieldManager", fieldManager);
    }
    return url;
  }

  /** Requests on other connections may still be answered; idle connections are not used any more. */
  #resetConnections(agent: Agent): void {
    if (agent === this.#agent) {
      this.#agent = createAgent();
    }
    for (const sockets of Object.values(agent.freeSockets)) {
      sockets?.forEach((socket) => socket.destroy());
    }
  }
}

/** Connections are pooled by host, CA and certificate, so a rotation opens new ones. */
const createAgent = (): Agent => new Agent({ keepAlive: true, maxSockets: 64 });

function optionsOf(request: LeaseRequest, { tls, headers }: Access, text: string | undefined): RequestOptions {
  const type = request.tag === "patch" ? "application/merge-patch+json" : "application/json";
  return {
    ...tls,
    method: { read: "GET", count: "GET", create: "POST", patch: "PATCH" }[request.tag],
    headers: {
      accept: "application/json",
      "user-agent": fieldManager,
      ...(headers as Record<string, string | string[]>),
      ...(text === undefined ? {} : { "content-type": type, "content-length": Buffer.byteLength(text) }),
    },
  };
}

function encodeBody(request: LeaseRequest): string | undefined {
  switch (request.tag) {
    case "read":
    case "count":
      return undefined;
    case "create":
      return JSON.stringify(request.lease);
    case "patch":
      return JSON.stringify(request.patch);
  }
}

function parseBody(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
