/** Requests to third-party services follow HTTPS_PROXY, HTTP_PROXY and NO_PROXY. Twinrun's own connections never do. */
import { Agent as HttpAgent } from "node:http";
import { type AgentOptions, Agent as HttpsAgent } from "node:https";
import { findProxy } from "./proxy.ts";

/** Undefined if the server is reached directly. */
export async function createProxyAgent(
  server: URL,
  options: Pick<AgentOptions, "ca" | "keepAlive"> & { readonly timeout: number },
): Promise<HttpAgent | undefined> {
  const proxy = findProxy(server, process.env);
  if (proxy === undefined) {
    return undefined;
  }
  if (proxy.protocol.startsWith("socks")) {
    const { SocksProxyAgent } = await import("socks-proxy-agent");
    return new SocksProxyAgent(proxy.href.replace(/^socks5?:/, "socks5h:"), options);
  }
  const proxied = { ...options, proxyEnv: { HTTPS_PROXY: proxy.href, HTTP_PROXY: proxy.href } };
  return server.protocol === "https:" ? new HttpsAgent(proxied) : new HttpAgent(proxied);
}
