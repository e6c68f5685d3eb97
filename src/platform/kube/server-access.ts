/** The address of an API server, and the credentials to use there. */
import { type SecureContext } from "node:tls";
import type { SharedSessions } from "./shared-sessions.ts";

export type ServerTls = {
  /** Made of `ca` beforehand, by a process with many connections: each would otherwise have a context of its own. */
  readonly secureContext?: SecureContext;
  readonly ca?: string | Buffer;
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
  readonly servername?: string;
  readonly rejectUnauthorized?: boolean;
};

export type Access = {
  /** May have a path, which then stands before every other. */
  readonly server: URL;
  readonly tls: ServerTls;
  readonly headers: Readonly<Record<string, string | readonly string[]>>;
  /** Only for an access whose credentials are all in `headers`. */
  readonly sessions?: SharedSessions | undefined;
  /** The namespace of the pod or of the context. */
  readonly namespace?: string | undefined;
  /** A proxy for this server. Without it the environment decides (HTTPS_PROXY, NO_PROXY). */
  readonly proxyUrl?: string | undefined;
};

/** A path of the API, behind the one that the server's address may have. */
export const resolvePath = (server: URL, path: string): URL =>
  new URL(server.pathname.replace(/\/$/, "") + path, server);
