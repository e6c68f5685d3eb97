/** User sessions and their expiry times. Pure. */

/** Tokens as the identity provider gives them. */
export type ProviderTokens = {
  readonly idToken: string;
  readonly refreshToken: string | undefined;
  /** The provider's name for the user. */
  readonly subject: string;
};

export type UserSession = {
  /** Stays the same when the token is renewed. */
  readonly id: string;
  /** Sent to the API server, until `tokenUntilMs`. */
  readonly token: string;
  readonly tokenUntilMs: number;
  /** The session's expiry, after which the token is no longer renewed. */
  readonly untilMs: number;
  readonly renewal?: { readonly refreshToken: string; readonly subject: string; readonly atMs: number };
};

const HOUR_MS = 3_600_000;
/** After a working day a user signs in again, whatever the provider allows. */
export const SESSION_MAX_MS = 8 * HOUR_MS;

/** The session of a pasted token ends with the token, and after `lifetimeMs` at the latest. */
export function createTokenSession(id: string, token: string, nowMs: number, lifetimeMs = HOUR_MS): UserSession {
  const untilMs = Math.min(nowMs + lifetimeMs, readTokenExpiry(token));
  return { id, token, tokenUntilMs: untilMs, untilMs };
}

/**
 * An ID token is used for an hour at most, so a stolen cookie is worthless an hour after its refresh token was revoked. It is
 * renewed halfway through its lifetime, which leaves the other half to ride out a provider outage.
 */
export function planProviderSession(
  { id, untilMs }: Pick<UserSession, "id" | "untilMs">,
  { idToken, refreshToken, subject }: ProviderTokens,
  nowMs: number,
): UserSession {
  const tokenUntilMs = Math.min(untilMs, nowMs + HOUR_MS, readTokenExpiry(idToken));
  if (refreshToken === undefined) {
    return { id, token: idToken, tokenUntilMs, untilMs: tokenUntilMs };
  }
  const atMs = tokenUntilMs === untilMs ? untilMs : Math.round((nowMs + tokenUntilMs) / 2);
  return { id, token: idToken, tokenUntilMs, untilMs, renewal: { refreshToken, subject, atMs } };
}

/** Only a JWT includes its expiry time. */
function readTokenExpiry(token: string): number {
  try {
    const claims = JSON.parse(Buffer.from(token.split(".")[1] ?? "", "base64url").toString()) as { exp?: unknown };
    return typeof claims.exp === "number" ? claims.exp * 1_000 : Infinity;
  } catch {
    return Infinity;
  }
}
