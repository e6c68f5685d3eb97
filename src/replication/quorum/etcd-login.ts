/**
 * Token authentication for etcd. Its JSON gateway identifies users only by a token, issued for a name and password, and
 * not by certificate. The token is dropped when etcd rejects it: after some idle minutes, after the restart of a member
 * with simple tokens, or after a change of users or roles.
 */
import { StoreFailure } from "./record-store.ts";
import { readConfigText } from "../../platform/linux/config-text.ts";

/** Files that contain only the name and the password; a trailing newline is ignored. They are read at each login. */
export type EtcdUserFiles = { readonly namePath: string; readonly passwordPath: string };

export const LOGIN_PATH = "/v3/auth/authenticate";
/** etcd's error text when authentication is disabled. */
const NOT_ENABLED = "authentication is not enabled";

export class EtcdLogin {
  readonly #files: EtcdUserFiles;
  /** The token is empty while etcd requires none. */
  #token: string | undefined;

  constructor(files: EtcdUserFiles) {
    this.#files = files;
  }

  get token(): string | undefined {
    return this.#token;
  }

  /** The request body for {@link LOGIN_PATH}. */
  encode(): string {
    return JSON.stringify({ name: readLine(this.#files.namePath), password: readLine(this.#files.passwordPath) });
  }

  /** Stores the token from a login response or error. Returns false if the login failed. */
  acceptResponse(response: { readonly body?: unknown; readonly why?: string }): boolean {
    const { token } = (response.body ?? {}) as { readonly token?: string };
    this.#token = token ?? (response.why?.includes(NOT_ENABLED) === true ? "" : undefined);
    return this.#token !== undefined;
  }

  /** Drops the token, unless a newer token has replaced it meanwhile. */
  invalidate(token: string | undefined): void {
    if (this.#token === token) {
      this.#token = undefined;
    }
  }
}

function readLine(path: string): string {
  try {
    return readConfigText(path).replace(/\r?\n$/, "");
  } catch (error) {
    throw new StoreFailure(
      { code: "StoreUnavailable", why: String(error) },
      `${path} cannot be read (${String(error)}): give files with the name and the password of etcd's user, readable by this process`,
      { cause: error },
    );
  }
}
