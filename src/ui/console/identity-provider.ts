/**
 * OpenID Connect client: the authorization code flow with state, nonce and PKCE, token refresh and revocation. The ID
 * token authenticates the user to the API server, which verifies its signature.
 *
 * Discovery runs at the first sign-in, so the console starts and accepts pasted tokens even while the provider is down.
 */
import * as openid from "openid-client";
import type { Log } from "../../platform/telemetry/log.ts";
import { createProviderFetch } from "./provider-fetch.ts";
import type { ProviderTokens } from "./session-times.ts";
import { ConsoleRefusal, refuse } from "./authenticator.ts";

export type IdentityProviderOptions = {
  readonly issuer: string;
  readonly clientId: string;
  /** Called for each use, so that a new secret needs no restart. Undefined for a public client. */
  readonly readSecret: (() => string) | undefined;
  readonly scopes: readonly string[];
  readonly ca: Buffer | undefined;
  readonly redirectUri: string;
  readonly log: Log;
};

/** The values that bind the provider's response to the browser that started the sign-in. */
export type SignInSecrets = { readonly state: string; readonly nonce: string; readonly verifier: string };

type TokenResponse = openid.TokenEndpointResponse & openid.TokenEndpointResponseHelpers;

const TIMEOUT_SECONDS = 10;
const REASON_LENGTH_MAX = 300;

export class IdentityProvider {
  readonly #options: IdentityProviderOptions;
  #configuration: Promise<openid.Configuration> | undefined;

  constructor(options: IdentityProviderOptions) {
    this.#options = options;
  }

  /** The provider's host, by which users know it. */
  get name(): string {
    return new URL(this.#options.issuer).host;
  }

  /** Returns the authorization URL, and the secrets that the browser stores until the redirect. Throws a ConsoleRefusal. */
  startSignIn(): Promise<{ readonly address: string; readonly secrets: SignInSecrets }> {
    return this.#request(async (configuration) => {
      const [state, nonce, verifier] = [openid.randomState(), openid.randomNonce(), openid.randomPKCECodeVerifier()];
      const address = openid.buildAuthorizationUrl(configuration, {
        redirect_uri: this.#options.redirectUri,
        scope: selectScopes(this.#options.scopes, configuration.serverMetadata()).join(" "),
        state,
        nonce,
        code_challenge: await openid.calculatePKCECodeChallenge(verifier),
        code_challenge_method: "S256",
      });
      return { address: address.href, secrets: { state, nonce, verifier } };
    });
  }

  /** `query` is the query string of the redirect. Throws a ConsoleRefusal. */
  finishSignIn(query: string, { state, nonce, verifier }: SignInSecrets): Promise<ProviderTokens> {
    return this.#request(async (configuration) => {
      const address = new URL(this.#options.redirectUri);
      address.search = query;
      const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier, idTokenExpected: true };
      return this.#readTokens(await openid.authorizationCodeGrant(configuration, address, checks));
    });
  }

  /** Throws a ConsoleRefusal: with status 401 if the provider has ended the session, and another one if it may work later. */
  renew(refreshToken: string, subject: string): Promise<ProviderTokens> {
    return this.#request(async (configuration) => {
      const granted = await openid.refreshTokenGrant(configuration, refreshToken).catch((error: unknown) => {
        throw isRefreshRefused(error)
          ? refuse(401, "Unauthorized", `${this.name} has ended the session (${quoteError(error)})`)
          : error;
      });
      const tokens = this.#readTokens(granted);
      if (tokens.subject !== subject) {
        throw refuse(401, "Unauthorized", `${this.name} has sent the token of another user; sign in again`);
      }
      return { ...tokens, refreshToken: tokens.refreshToken ?? refreshToken };
    });
  }

  /** Never throws: the user is signed out of the console in any case, and provider errors are logged. */
  async revoke(refreshToken: string): Promise<void> {
    await this.#request(async (configuration) => {
      if (configuration.serverMetadata().revocation_endpoint === undefined) {
        // Dex cannot revoke, but accepts each refresh token only once. The successor is discarded.
        await openid.refreshTokenGrant(configuration, refreshToken);
      } else {
        await openid.tokenRevocation(configuration, refreshToken, { token_type_hint: "refresh_token" });
      }
    }).catch(() => undefined);
  }

  #readTokens(granted: TokenResponse): ProviderTokens {
    const { id_token: idToken, refresh_token: refreshToken } = granted;
    const subject = granted.claims()?.sub;
    if (idToken === undefined || subject === undefined) {
      throw refuse(401, "Unauthorized", `${this.name} has sent no ID token; sign in again`);
    }
    return { idToken, refreshToken, subject };
  }

  async #request<T>(send: (configuration: openid.Configuration) => Promise<T>): Promise<T> {
    try {
      this.#configuration ??= this.#discover();
      return await send(await this.#configuration);
    } catch (error) {
      const refusal = error instanceof ConsoleRefusal ? error : this.#toRefusal(error);
      // The library's errors contain full responses, including tokens, so only the message is logged.
      this.#options.log.warn({ says: refusal.message }, "identity provider request failed");
      throw refusal;
    }
  }

  async #discover(): Promise<openid.Configuration> {
    const { issuer, clientId, readSecret, ca } = this.#options;
    const authenticate: openid.ClientAuth = (server, ...rest) => {
      const supportsBasic = server.token_endpoint_auth_methods_supported?.includes("client_secret_basic") ?? true;
      const withSecret = supportsBasic ? authenticateWithBasic : openid.ClientSecretPost;
      (readSecret === undefined ? openid.None() : withSecret(readSecret()))(server, ...rest);
    };
    const options = { timeout: TIMEOUT_SECONDS, [openid.customFetch]: createProviderFetch(ca) };
    try {
      return await openid.discovery(new URL(issuer), clientId, undefined, authenticate, options);
    } catch (error) {
      this.#configuration = undefined;
      throw error;
    }
  }

  #toRefusal(error: unknown): ConsoleRefusal {
    if (error instanceof openid.AuthorizationResponseError || error instanceof openid.ResponseBodyError) {
      const reason = quoteError(error);
      return error instanceof openid.AuthorizationResponseError || error.error === "invalid_grant"
        ? refuse(401, "Unauthorized", `${this.name} has refused the sign-in (${reason})`)
        : refuse(
            502,
            "ProviderRefuses",
            `${this.name} refuses the console (${reason}); check its client id and secret`,
          );
    }
    const { message, cause } = error as Error;
    const reason = (cause instanceof Error ? cause.message : message).slice(0, REASON_LENGTH_MAX);
    return refuse(
      502,
      "ProviderFailed",
      `no valid response from ${this.name} (${reason}); you can still sign in with a token`,
    );
  }
}

const quoteError = (error: openid.AuthorizationResponseError | openid.ResponseBodyError): string =>
  [error.error, error.error_description].filter(Boolean).join(": ").slice(0, REASON_LENGTH_MAX);

/** The standard's code for an expired refresh token is invalid_grant, but Dex sends invalid_request. */
const isRefreshRefused = (error: unknown): error is openid.ResponseBodyError =>
  error instanceof openid.ResponseBodyError && error.status === 400 && error.error !== "invalid_client";

/**
 * The library also escapes `-`, `_` and `.`, which Google and GitLab have in their credentials and do not unescape. Posting the
 * secret instead would fail at providers that enforce the method with which a client is registered.
 */
const authenticateWithBasic =
  (secret: string): openid.ClientAuth =>
  (_server, client, _body, headers) => {
    headers.set("authorization", `Basic ${btoa([client.client_id, secret].map(encodeURIComponent).join(":"))}`);
  };

/** Google and GitLab refuse a sign-in with offline_access. Other scopes are kept, because providers need not list their own ones. */
function selectScopes(configured: readonly string[], server: openid.ServerMetadata): readonly string[] {
  const isOffered = (scope: string): boolean =>
    scope !== "offline_access" || (server.scopes_supported?.includes(scope) ?? true);
  return [...new Set(["openid", ...configured.filter(isOffered)])];
}
