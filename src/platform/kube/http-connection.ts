/**
 * HTTP client for one API server: requests with a deadline, and line streams with an idle timeout.
 *
 * Every error is a {@link KubeFailure}. Connections are reused until the certificate or the CA changes. Only safe cases
 * are retried: a rejected token after reloading it, status 429 after Retry-After, a connection attempt that a pod's Service
 * has sent to a dead server, and anything but a POST on a reused connection that turns out to be closed.
 *
 * Uses node:https instead of the library's client (undici): it costs 6 MiB instead of 27, and exposes TCP keep-alive,
 * which detects a half-open watch.
 */
import { createHash } from "node:crypto";
import type { Agent as HttpAgent } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import type { AccessSource } from "./access.ts";
import { Exchange, type HttpRequest, formatRequestLine } from "./http-exchange.ts";
import { badResponse, hasKubeCode, KubeFailure } from "./kube-failure.ts";
import { createAgent } from "../net/proxy-agent.ts";
import { findProxy, parseProxy } from "../net/proxy.ts";
import type { Access } from "./server-access.ts";

export type StreamRequest = HttpRequest & { readonly idleTimeoutMs: number };

/** Shorter than the API server's idle timeout (90 s), so that a request rarely reuses a connection that is being closed. */
const idleSocketMs = 45_000;
/** A request to a dead server waits for its whole deadline, while a new connection finds another server. */
const balancedIdleSocketMs = 1_500;
const responseLengthMax = 256 * 1024 * 1024;
const attemptsMax = 5;

type Transport = { readonly agent: HttpAgent; readonly fingerprint: string };

export class HttpConnection {
  readonly #source: AccessSource;
  readonly #running = new Set<Exchange>();
  #transport: Transport | undefined;

  constructor(source: AccessSource) {
    this.#source = source;
  }

  /** The current address and credentials. */
  readAccess(): Promise<Access> {
    return this.#source.read();
  }

  /** For callers that connect in another way: the access, and the agent to connect with. */
  async readTransport(): Promise<{ readonly access: Access; readonly agent: HttpAgent }> {
    const given = await this.#source.read();
    const proxy = given.proxyUrl === undefined ? findProxy(given.server, process.env) : parseProxy(given.proxyUrl);
    // Shared sessions do not go through proxies, and a proxy makes its own connections to the server.
    const access = proxy === undefined ? given : { ...given, sessions: undefined, isBalanced: false };
    return { access, agent: await this.#agentFor(access, proxy) };
  }

  /** Returns the body of a successful response. */
  async send(request: HttpRequest): Promise<string> {
    const deadlineMs = performance.now() + request.timeoutMs;
    for (let attempt = 1; ; attempt += 1) {
      let text = "";
      const exchange = new Exchange({ ...request, timeoutMs: Math.max(1, deadlineMs - performance.now()) }, (part) => {
        text += part;
        if (text.length > responseLengthMax) {
          throw badResponse(formatRequestLine(request), `the response is longer than ${responseLengthMax} characters`);
        }
      });
      const failure = await this.#run(exchange);
      const body = text;
      text = ""; // A pooled connection holds on to its last exchange, and so to this variable.
      if (failure === undefined) {
        return body;
      }
      const waitMs = attempt < attemptsMax ? decideRetry(failure, exchange, attempt) : undefined;
      if (waitMs === undefined || performance.now() + waitMs >= deadlineMs) {
        throw failure;
      }
      await sleep(waitMs, undefined, { signal: request.signal }).catch(() => undefined);
    }
  }

  /** Calls `onLine` until the server ends the stream, the signal is aborted or no data arrives for `idleTimeoutMs`. */
  async stream(request: StreamRequest, onLine: (line: string) => void): Promise<void> {
    let rest = "";
    const onData = (part: string): void => {
      const lines = part.split("\n");
      for (const line of lines.slice(0, -1)) {
        onLine(rest + line);
        rest = "";
      }
      rest += lines.at(-1) ?? "";
    };
    for (let attempt = 1; ; attempt += 1) {
      const exchange = new Exchange(request, onData);
      const failure = await this.#run(exchange);
      if (failure === undefined) {
        return;
      }
      if (!exchange.wasUnanswered || attempt === attemptsMax) {
        throw failure;
      }
    }
  }

  /** Also aborts requests in flight. */
  close(): void {
    this.#transport?.agent.destroy();
    for (const exchange of this.#running) {
      exchange.abortIfShared();
    }
  }

  async #run(exchange: Exchange): Promise<KubeFailure | undefined> {
    let used: Access | undefined;
    try {
      const { access, agent } = await this.readTransport();
      used = access;
      this.#running.add(exchange);
      await exchange.run(access, agent);
      return undefined;
    } catch (error) {
      if (hasKubeCode(error, "Unauthorized", "Untrusted")) {
        this.#source.invalidate(used);
      }
      if (error instanceof KubeFailure) {
        return error;
      }
      throw error;
    } finally {
      this.#running.delete(exchange);
    }
  }

  async #agentFor({ server, tls, isBalanced }: Access, proxy: URL | undefined): Promise<HttpAgent> {
    const fingerprint = createHash("sha256")
      .update(JSON.stringify([server.href, tls.servername, tls.rejectUnauthorized, proxy?.href]))
      .update(["", tls.ca ?? "", tls.cert ?? "", tls.key ?? ""].join("\n"))
      .digest("base64");
    if (this.#transport?.fingerprint !== fingerprint) {
      const timeout = isBalanced === true ? balancedIdleSocketMs : idleSocketMs;
      const options = { keepAlive: true, timeout, maxFreeSockets: 16, ...tls };
      const agent = await createAgent(server, proxy, options);
      // A concurrent request may have been first. Requests on a replaced agent end by themselves; its idle connections time out.
      this.#transport = this.#transport?.fingerprint === fingerprint ? this.#transport : { agent, fingerprint };
    }
    return this.#transport.agent;
  }
}

/** The delay before a retry; undefined if a retry is unsafe or useless. */
function decideRetry(
  failure: KubeFailure,
  { method, isOnReusedSocket, wasStreamRefused, wasUnanswered }: Exchange,
  attempt: number,
): number | undefined {
  const { detail } = failure;
  if (detail.code === "TooManyRequests") {
    return detail.retryAfterMs;
  }
  const isStaleToken = detail.code === "Unauthorized" && attempt === 1;
  const isStaleSocket = detail.code === "Unreachable" && (wasStreamRefused || (isOnReusedSocket && method !== "POST"));
  return isStaleToken || isStaleSocket || wasUnanswered ? 0 : undefined;
}
