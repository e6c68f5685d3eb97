/** A cluster from the console's configuration, and token authentication against it. */
import { createSecureContext } from "node:tls";
import type { Access, AccessSource } from "../../platform/kube/access.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure } from "../../platform/kube/kube-failure.ts";
import type { ServerTls } from "../../platform/kube/server-access.ts";
import { SharedSessions } from "../../platform/kube/shared-sessions.ts";
import { refuse } from "./authenticator.ts";

export type KnownCluster = {
  readonly name: string;
  readonly server: URL;
  readonly ca: Buffer | undefined;
  /** True if the API server accepts ID tokens from the console's identity provider. */
  readonly trustsOidc?: boolean;
};

/** All users of a cluster share the TLS context and the connections; neither contains user credentials. */
const sharedTransports = new WeakMap<KnownCluster, Pick<Access, "tls" | "sessions">>();

function createTransport({ server, ca }: KnownCluster): Pick<Access, "tls" | "sessions"> {
  const tls: ServerTls = ca === undefined ? {} : { ca, secureContext: createSecureContext({ ca }) };
  return { tls, sessions: server.protocol === "https:" ? new SharedSessions(server, tls.secureContext) : undefined };
}

/**
 * An unverified token does not use the shared HTTP/2 sessions: an API server closes a session in which it rejects a token.
 */
export function createTokenAccess(cluster: KnownCluster, token: string, isVerified = true): AccessSource {
  const transport = sharedTransports.get(cluster) ?? createTransport(cluster);
  sharedTransports.set(cluster, transport);
  const sessions = isVerified ? transport.sessions : undefined;
  const access: Access = {
    server: cluster.server,
    tls: transport.tls,
    sessions,
    headers: { authorization: `Bearer ${token}` },
  };
  return { read: () => Promise.resolve(access), invalidate: () => undefined };
}

const TIMEOUT_MS = 10_000;
/** Keeps unauthenticated clients from flooding an API server with token checks. */
const CHECKS_MAX = 16;

/** Verifies tokens against API servers. */
export class TokenVerifier {
  /** Checks in progress, by cluster: an unreachable cluster must not block sign-in to the others. */
  readonly #counts = new Map<string, number>();

  /** Throws a ConsoleRefusal. For an invalid token, its message is the cluster's name followed by the last argument. */
  async verify(known: KnownCluster, token: string, invalidMessage: string): Promise<void> {
    const { name } = known;
    if ((this.#counts.get(name) ?? 0) >= CHECKS_MAX) {
      throw refuse(429, "TooManySignIns", `too many concurrent sign-ins to ${name}; try again in a moment`);
    }
    const cluster = new Cluster(createTokenAccess(known, token, false));
    const review = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview", metadata: { name: "self" } };
    this.#count(name, 1);
    try {
      await cluster.create(review, { timeoutMs: TIMEOUT_MS });
    } catch (error) {
      if (hasKubeCode(error, "Unauthorized", "Forbidden")) {
        throw refuse(401, "Unauthorized", `${name} ${invalidMessage}`);
      }
      throw error instanceof KubeFailure ? refuse(502, error.detail.code, `${name} is not responding`) : error;
    } finally {
      this.#count(name, -1);
      cluster.close();
    }
  }

  #count(name: string, change: number): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + change);
  }
}
