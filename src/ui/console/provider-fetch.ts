/**
 * Requests to the identity provider. Node's own fetch cannot be given a certificate authority, and providers in a company often have
 * a private one. No redirect is followed, and an answer has a limit.
 */
import { once } from "node:events";
import { type IncomingMessage } from "node:http";
import { request } from "node:https";
import { type CustomFetch } from "openid-client";
import { createProxyAgent } from "../../platform/net/proxy-agent.ts";

const ANSWER_BYTES_MAX = 1024 * 1024;
const PROXY_TIMEOUT_MS = 10_000;

/** Without `ca` the public authorities are trusted. */
export const openProviderFetch =
  (ca: Buffer | undefined): CustomFetch =>
  async (url, { method, headers, body, signal }) => {
    const agent = (await createProxyAgent(new URL(url), { timeout: PROXY_TIMEOUT_MS })) ?? false;
    const sent = request(url, { method, headers, signal, ca, agent });
    sent.end(body instanceof URLSearchParams ? body.toString() : undefined);
    const [answer] = (await once(sent, "response")) as [IncomingMessage];
    sent.on("error", () => undefined); // From now on reading the answer fails, too.
    const parts: Buffer[] = [];
    let length = 0;
    for await (const part of answer as AsyncIterable<Buffer>) {
      length += part.length;
      if (length > ANSWER_BYTES_MAX) {
        throw new Error(`its answer is longer than ${ANSWER_BYTES_MAX} bytes`);
      }
      parts.push(part);
    }
    return new Response(length === 0 ? null : Buffer.concat(parts), {
      status: answer.statusCode ?? 502,
      headers: { "content-type": answer.headers["content-type"] ?? "" },
    });
  };
