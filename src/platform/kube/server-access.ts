/** The address of an API server, and the credentials to use there. */
import type { SecureContext } from "node:tls";
import type { SharedSessions } from "./shared-sessions.ts";

export type ServerTls = {
  /** Prebuilt from `ca`, so that many connections share one context. */
  readonly secureContext?: SecureContext;
  readonly ca?: string | Buffer;
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
  readonly servername?: string;
  readonly rejectUnauthorized?: boolean;
};

export type Access = {
  /** May include a path prefix. */
  readonly server: URL;
  readonly tls: ServerTls;
  readonly headers: Readonly<Record<string, string | readonly string[]>>;
  /** Only for an access whose credentials are all in `headers`. */
  readonly sessions?: SharedSessions | undefined;
  /** Each connection to `server` may reach another API server, even one that has lost power in the last half minute. */
  readonly isBalanced?: boolean | undefined;
  /** The namespace of the pod or of the context. */
  readonly namespace?: string | undefined;
  /** A proxy for this server. Without it the environment decides (HTTPS_PROXY, NO_PROXY). */
  readonly proxyUrl?: string | undefined;
};

/** Appends an API path to the server's path prefix. */
export const resolvePath = (server: URL, path: string): URL =>
  new URL(server.pathname.replace(/\/$/, "") + path, server);
