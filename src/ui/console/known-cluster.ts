/** A cluster of the console's configuration, and a user's token there. */
import { createSecureContext } from "node:tls";
import { type Access, type AccessSource } from "../../platform/kube/access.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure } from "../../platform/kube/kube-failure.ts";
import { type ServerTls } from "../../platform/kube/server-access.ts";
import { SharedSessions } from "../../platform/kube/shared-sessions.ts";
import { refuse } from "./authenticator.ts";

export type KnownCluster = {
  readonly name: string;
  readonly server: URL;
  readonly ca: Buffer | undefined;
  /** Whether its API server takes the ID tokens of the console's identity provider. */
  readonly trustsOidc?: boolean;
};

/** All users of a cluster share what says whom to trust, and the connections; neither has anything of theirs in it. */
const sharedWays = new WeakMap<KnownCluster, Pick<Access, "tls" | "sessions">>();

function openWay({ server, ca }: KnownCluster): Pick<Access, "tls" | "sessions"> {
  const tls: ServerTls = ca === undefined ? {} : { ca, secureContext: createSecureContext({ ca }) };
  return { tls, sessions: server.protocol === "https:" ? new SharedSessions(server, tls.secureContext) : undefined };
}

/** A token that is not `isKnown` stays out of shared sessions, because an API server ends a session in which it refuses one. */
export function openToken(cluster: KnownCluster, token: string, isKnown = true): AccessSource {
  const way = sharedWays.get(cluster) ?? openWay(cluster);
  sharedWays.set(cluster, way);
  const sessions = isKnown ? way.sessions : undefined;
  const access: Access = {
    server: cluster.server,
    tls: way.tls,
    sessions,
    headers: { authorization: `Bearer ${token}` },
  };
  return { read: () => Promise.resolve(access), forget: () => undefined };
}

const TIMEOUT_MS = 10_000;
/** Strangers can have tokens checked, and must not flood an API server that way. */
const CHECKS_MAX = 16;

/** Asks API servers whether they know a token. */
export class TokenCheck {
  /** The checks that are under way, by cluster: one that is away must not keep users out of the others. */
  readonly #counts = new Map<string, number>();

  /** `unknown` follows the cluster's name in the refusal of a token that it does not know. Throws a ConsoleRefusal. */
  async assertKnown(known: KnownCluster, token: string, unknown: string): Promise<void> {
    const { name } = known;
    if ((this.#counts.get(name) ?? 0) >= CHECKS_MAX) {
      throw refuse(429, "TooManySignIns", `too many users sign in to ${name} just now; try again in a moment`);
    }
    const cluster = new Cluster(openToken(known, token, false));
    const review = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview", metadata: { name: "self" } };
    this.#count(name, 1);
    try {
      await cluster.create(review, { timeoutMs: TIMEOUT_MS });
    } catch (error) {
      if (hasKubeCode(error, "Unauthorized", "Forbidden")) {
        throw refuse(401, "Unauthorized", `${name} ${unknown}`);
      }
      throw error instanceof KubeFailure ? refuse(502, error.detail.code, `${name} does not answer`) : error;
    } finally {
      this.#count(name, -1);
      cluster.close();
    }
  }

  #count(name: string, change: number): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + change);
  }
}
