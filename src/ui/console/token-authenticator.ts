/**
 * Authenticator for a console that runs in a cluster. The credential is either a token that the user pastes for one
 * cluster, or the identity provider's ID token, for all clusters that trust that provider.
 */
import { randomUUID } from "node:crypto";
import type { IncomingMessage } from "node:http";
import type { ConsoleConfig } from "../api/console-config.ts";
import type { ConsoleClusters, SignInRequest } from "../api/console-protocol.ts";
import type { AccessSource } from "../../platform/kube/access.ts";
import type { IdentityProvider, SignInSecrets } from "./identity-provider.ts";
import { type KnownCluster, createTokenAccess, TokenVerifier } from "./known-cluster.ts";
import { openCookie, removeCookie, type Sealable, sealCookie } from "./sealed-cookies.ts";
import { EndedSessions } from "./ended-sessions.ts";
import { createTokenSession, planProviderSession, SESSION_MAX_MS, type UserSession } from "./session-times.ts";
import {
  ConsoleRefusal,
  signInRequired,
  noSuchCluster,
  refuse,
  type AuthResponse,
  type ConsoleAuthenticator,
} from "./authenticator.ts";

type TokenAuthenticatorOptions = Pick<ConsoleConfig, "systemNamespace"> & {
  readonly clusters: readonly KnownCluster[];
  /** Reads the key that seals sessions. A new key ends all sessions. */
  readonly readKey: () => Buffer;
  /** The maximum session lifetime for a pasted token. Defaults to an hour. */
  readonly tokenSessionMs?: number;
  readonly provider?: IdentityProvider | undefined;
};

/** An OIDC sign-in that is waiting for the provider's redirect. */
type Attempt = SignInSecrets & Sealable & { readonly cluster: string; readonly returnTo: string };

/** The cookie of a pasted token is named after its cluster, and no cluster's name has an underscore. */
const PROVIDER_COOKIE = "_provider";
const ATTEMPT_COOKIE = "_attempt";
const ATTEMPT_MS = 10 * 60_000;

const respondWith = (body: object, ...cookies: readonly (readonly string[])[]): AuthResponse => ({
  body,
  headers: { "set-cookie": cookies.flat() },
});

export class TokenAuthenticator implements ConsoleAuthenticator {
  readonly #options: TokenAuthenticatorOptions;
  readonly #endedSessions = new EndedSessions();
  readonly #verifier = new TokenVerifier();

  constructor(options: TokenAuthenticatorOptions) {
    this.#options = options;
  }

  listClusters(request: IncomingMessage): Promise<ConsoleClusters> {
    const { clusters, systemNamespace } = this.#options;
    const views = clusters.map((cluster) => ({
      name: cluster.name,
      isSignedIn: this.#findSession(request, cluster) !== undefined,
      provider: this.#findProvider(cluster)?.name,
    }));
    const current = (views.find(({ isSignedIn }) => isSignedIn) ?? views[0])?.name;
    const renewInMs = findRenewInMs(this.#readSession(request, PROVIDER_COOKIE));
    return Promise.resolve({ signsInWith: "token", clusters: views, current, systemNamespace, renewInMs });
  }

  findAccess(request: IncomingMessage, name: string): AccessSource {
    const cluster = this.#findCluster(name);
    const session = this.#findSession(request, cluster);
    if (session === undefined) {
      throw signInRequired(name);
    }
    return createTokenAccess(cluster, session.token);
  }

  watchSessions(request: IncomingMessage, onEnd: () => void): (() => void) | undefined {
    const sessions = this.#options.clusters.flatMap((cluster) => this.#findSession(request, cluster) ?? []);
    return sessions.length === 0 ? undefined : this.#endedSessions.subscribe(sessions, onEnd);
  }

  signIn(request: IncomingMessage, signInRequest: SignInRequest): Promise<AuthResponse> {
    if ("token" in signInRequest) {
      return this.#signInWithToken(this.#findCluster(signInRequest.cluster), signInRequest.token);
    }
    if ("returnTo" in signInRequest) {
      return this.#startOidcSignIn(this.#findCluster(signInRequest.cluster), signInRequest.returnTo);
    }
    if ("answer" in signInRequest) {
      return this.#finishOidcSignIn(request, signInRequest.answer);
    }
    throw refuse(400, "NoToken", "paste a token to sign in");
  }

  async renew(request: IncomingMessage): Promise<AuthResponse> {
    const { provider, readKey } = this.#options;
    const session = this.#readSession(request, PROVIDER_COOKIE);
    const renewInMs = findRenewInMs(session);
    // Another tab may have renewed it a moment ago, and many providers accept a refresh token only once.
    if (provider === undefined || session?.renewal === undefined || renewInMs !== 0) {
      return respondWith({ renewInMs });
    }
    try {
      const tokens = await provider.renew(session.renewal.refreshToken, session.renewal.subject);
      const next = planProviderSession(session, tokens, Date.now());
      return respondWith({ renewInMs: findRenewInMs(next) }, sealCookie(readKey(), PROVIDER_COOKIE, next));
    } catch (error) {
      if (!(error instanceof ConsoleRefusal) || error.detail.status !== 401) {
        throw error;
      }
      this.#endedSessions.end(session);
      return respondWith({}, removeCookie(PROVIDER_COOKIE));
    }
  }

  async signOut(request: IncomingMessage, name: string): Promise<AuthResponse> {
    const cookies = this.#listCookies(this.#findCluster(name));
    for (const session of cookies.flatMap((cookie) => this.#readSession(request, cookie) ?? [])) {
      this.#endedSessions.end(session);
      if (session.renewal !== undefined) {
        await this.#options.provider?.revoke(session.renewal.refreshToken);
      }
    }
    return respondWith({}, ...cookies.map(removeCookie));
  }

  async #signInWithToken(cluster: KnownCluster, token: string): Promise<AuthResponse> {
    const { readKey, tokenSessionMs } = this.#options;
    await this.#verifier.verify(cluster, token, "rejected this token: it is invalid or has expired");
    const session = createTokenSession(randomUUID(), token, Date.now(), tokenSessionMs);
    return respondWith({}, sealCookie(readKey(), cluster.name, session));
  }

  async #startOidcSignIn(cluster: KnownCluster, returnTo: string): Promise<AuthResponse> {
    const provider = this.#findProvider(cluster);
    if (provider === undefined) {
      throw refuse(400, "NoProvider", `${cluster.name} trusts no identity provider; paste a token to sign in`);
    }
    const { address, secrets } = await provider.startSignIn();
    const attempt: Attempt = { ...secrets, cluster: cluster.name, returnTo, untilMs: Date.now() + ATTEMPT_MS };
    return respondWith({ address }, sealCookie(this.#options.readKey(), ATTEMPT_COOKIE, attempt));
  }

  async #finishOidcSignIn(request: IncomingMessage, query: string): Promise<AuthResponse> {
    const { provider, readKey } = this.#options;
    const attempt = openCookie(readKey(), ATTEMPT_COOKIE, request) as Attempt | undefined;
    if (provider === undefined || attempt?.state !== new URLSearchParams(query).get("state")) {
      const message = "this sign-in was started in another browser, or more than ten minutes ago; sign in again";
      throw refuse(401, "Unauthorized", message);
    }
    const tokens = await provider.finishSignIn(query, attempt);
    const invalidMessage = `does not accept tokens from ${provider.name}: its API server needs this issuer and client id`;
    await this.#verifier.verify(this.#findCluster(attempt.cluster), tokens.idToken, invalidMessage);
    const nowMs = Date.now();
    const session = planProviderSession({ id: randomUUID(), untilMs: nowMs + SESSION_MAX_MS }, tokens, nowMs);
    const cookie = sealCookie(readKey(), PROVIDER_COOKIE, session);
    return respondWith({ returnTo: attempt.returnTo }, cookie, removeCookie(ATTEMPT_COOKIE));
  }

  #findCluster(name: string): KnownCluster {
    const cluster = this.#options.clusters.find((each) => each.name === name);
    if (cluster === undefined) {
      throw noSuchCluster();
    }
    return cluster;
  }

  #findProvider({ trustsOidc }: KnownCluster): IdentityProvider | undefined {
    return trustsOidc === true ? this.#options.provider : undefined;
  }

  /** An ID token is sent only to clusters that trust its provider: any other cluster could replay it against them. */
  #listCookies(cluster: KnownCluster): readonly string[] {
    return this.#findProvider(cluster) === undefined ? [cluster.name] : [cluster.name, PROVIDER_COOKIE];
  }

  /** A session whose token can be used now. */
  #findSession(request: IncomingMessage, cluster: KnownCluster): UserSession | undefined {
    return this.#listCookies(cluster)
      .map((cookie) => this.#readSession(request, cookie))
      .find((session) => session !== undefined && session.tokenUntilMs > Date.now());
  }

  #readSession(request: IncomingMessage, cookie: string): UserSession | undefined {
    const session = openCookie(this.#options.readKey(), cookie, request) as UserSession | undefined;
    return session === undefined || this.#endedSessions.hasEnded(session) ? undefined : session;
  }
}

const findRenewInMs = (session: UserSession | undefined): number | undefined =>
  session?.renewal && Math.max(0, session.renewal.atMs - Date.now());
