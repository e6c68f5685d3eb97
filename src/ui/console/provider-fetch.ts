/**
 * HTTP client for the identity provider. Node's fetch does not accept a custom CA, and corporate providers often have a
 * private one. Redirects are not followed, and the response size is limited.
 */
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import type { CustomFetch } from "openid-client";
import { createProxyAgent } from "../../platform/net/proxy-agent.ts";

const RESPONSE_BYTES_MAX = 1024 * 1024;
const PROXY_TIMEOUT_MS = 10_000;

/** Without `ca` the public CAs are trusted. */
export const createProviderFetch =
  (ca: Buffer | undefined): CustomFetch =>
  async (url, { method, headers, body, signal }) => {
    const agent = (await createProxyAgent(new URL(url), { timeout: PROXY_TIMEOUT_MS })) ?? false;
    const sent = request(url, { method, headers, signal, ca, agent });
    sent.end(body instanceof URLSearchParams ? body.toString() : undefined);
    const [response] = (await once(sent, "response")) as [IncomingMessage];
    sent.on("error", () => undefined); // Later errors also surface when the response is read.
    const parts: Buffer[] = [];
    let length = 0;
    for await (const part of response as AsyncIterable<Buffer>) {
      length += part.length;
      if (length > RESPONSE_BYTES_MAX) {
        throw new Error(`the response is longer than ${RESPONSE_BYTES_MAX} bytes`);
      }
      parts.push(part);
    }
    return new Response(length === 0 ? null : Buffer.concat(parts), {
      status: response.statusCode ?? 502,
      headers: { "content-type": response.headers["content-type"] ?? "" },
    });
  };
