/** HTTP client for user-configured endpoints: Alertmanagers, webhooks, heartbeat services and OTLP receivers. */
import { readdirSync } from "node:fs";
import { type Agent, type ClientRequest, type IncomingMessage, type OutgoingHttpHeaders, request } from "node:http";
import { request as requestSecurely } from "node:https";
import { join } from "node:path";
import { Failure, messageOf } from "../../lib/failure.ts";
import { createProxyAgent } from "./proxy-agent.ts";
import { TextFailure } from "../../lib/decode-text.ts";
import { readConfigText } from "../linux/config-text.ts";

/** Either `url`, or `urlPath`, a file with the URL. */
export type WebTarget = {
  readonly url?: string | undefined;
  readonly urlPath?: string | undefined;
  /** A file with a bearer token. */
  readonly tokenPath?: string | undefined;
  /** A directory with a file for each header, as a mounted Secret is. */
  readonly headersPath?: string | undefined;
  readonly caPath?: string | undefined;
};

export class WebFailure extends Failure<{ readonly code: "NotTaken" }> {}

const TIMEOUT_MS = 5_000;
const QUOTE_LENGTH_MAX = 200;
const SECRET_LENGTH_MIN = 4;
const RESPONSE_BYTES_MAX = 1024 * 1024;

/** The URL may be a secret: only its origin may be shown. Throws a {@link WebFailure} if its file cannot be used. */
export function readTargetUrl({ url, urlPath = "" }: WebTarget): URL {
  const text = url ?? readSecret(urlPath);
  const parsed = URL.canParse(text) ? new URL(text) : undefined;
  if (parsed === undefined || !/^https?:$/.test(parsed.protocol)) {
    throw new WebFailure({ code: "NotTaken" }, `${urlPath} holds no URL that begins with http:// or https://`);
  }
  return parsed;
}

/** Read on each use, so that a Secret can be rotated. */
function readSecret(path: string): string {
  try {
    return readConfigText(path).trim();
  } catch (cause) {
    const problem = cause instanceof TextFailure ? cause.message : "it must be a file that this process may read";
    throw new WebFailure({ code: "NotTaken" }, `${path} cannot be read: ${problem}`, {
      cause,
    });
  }
}

/**
 * Posts `body` as JSON to `path` under the target's URL (GET without a body), and returns the response body. Throws a
 * {@link WebFailure} unless the status is 2xx. Redirects are not followed.
 */
export async function sendWebRequest(target: WebTarget, path: string, body?: unknown): Promise<string> {
  const url = extendUrl(readTargetUrl(target), path);
  const agent = await createProxyAgent(url, { timeout: TIMEOUT_MS });
  const outgoing = openRequest(url, target, agent, body === undefined ? undefined : JSON.stringify(body));
  let remedy = "check that it is running and that its address is correct";
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.once("response", resolve).on("error", reject);
    });
    const responseBody = await readAll(response);
    const { statusCode = 0 } = response;
    if (statusCode >= 400 && statusCode < 500) {
      remedy = "it runs but rejects the request; check the URL, the credentials and the format that it expects";
      throw new Error(`HTTP ${statusCode} ${quoteResponse(responseBody, url, outgoing)}`);
    }
    if (statusCode < 200 || statusCode > 299) {
      throw new Error(`HTTP ${statusCode}`);
    }
    return responseBody;
  } catch (cause) {
    const reason = messageOf(cause);
    const message = `${url.origin} did not accept the request (${reason}): ${remedy}`;
    throw new WebFailure({ code: "NotTaken" }, message, { cause });
  }
}

/** The start of a response, on one line. Servers may echo the request, whose URL and headers can be secrets. */
function quoteResponse(body: string, url: URL, sent: ClientRequest): string {
  const headers = Object.entries(sent.getHeaders()).filter(([name]) => !/^(host|user-agent|content-.*)$/.test(name));
  const secrets = [url.pathname, url.search, ...url.searchParams.values(), ...headers.map(([, value]) => String(value))]
    .flatMap((text) => text.split(/[\s/?&=]/))
    .filter(({ length }) => length >= SECRET_LENGTH_MIN)
    .toSorted((one, other) => other.length - one.length);
  const redacted = secrets.reduce((text, secret) => text.replaceAll(secret, "***"), body);
  return `"${redacted
    .replaceAll(/[\s\p{C}]+/gu, " ")
    .trim()
    .slice(0, QUOTE_LENGTH_MAX)}"`;
}

/** A query in `path` replaces the URL's query. */
function extendUrl(url: URL, path: string): URL {
  const [pathname = "", query] = path.split("?");
  const extended = new URL(url);
  if (pathname !== "") {
    extended.pathname = url.pathname.replace(/\/$/, "") + pathname;
  }
  extended.search = query ?? url.search;
  return extended;
}

function openRequest(
  url: URL,
  { tokenPath, headersPath, caPath }: WebTarget,
  agent: Agent | undefined,
  text: string | undefined,
): ClientRequest {
  const headers: OutgoingHttpHeaders = headersPath === undefined ? {} : readHeaders(headersPath);
  // Firewalls in front of hosted services reject requests without one.
  headers["user-agent"] ??= "twinrun";
  if (text !== undefined) {
    headers["content-type"] = "application/json";
    headers["content-length"] = Buffer.byteLength(text);
  }
  if (tokenPath !== undefined) {
    headers["authorization"] = `Bearer ${readSecret(tokenPath)}`;
  }
  const options = {
    method: text === undefined ? "GET" : "POST",
    headers,
    agent,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  };
  const ca = caPath === undefined ? {} : { ca: readSecret(caPath) };
  return (url.protocol === "https:" ? requestSecurely(url, { ...options, ...ca }) : request(url, options)).end(text);
}

/** The kubelet keeps entries of its own in a mounted Secret, whose names begin with a dot. */
function readHeaders(directory: string): OutgoingHttpHeaders {
  const names = readdirSync(directory).filter((name) => !name.startsWith("."));
  return Object.fromEntries(names.map((name) => [name.toLowerCase(), readSecret(join(directory, name))]));
}

async function readAll(response: IncomingMessage): Promise<string> {
  let text = "";
  for await (const part of response.setEncoding("utf8") as AsyncIterable<string>) {
    text += part;
    if (text.length > RESPONSE_BYTES_MAX) {
      throw new Error("the response is too large");
    }
  }
  return text;
}
