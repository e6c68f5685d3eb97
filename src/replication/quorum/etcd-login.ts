/**
 * The user of an etcd that has authentication switched on. Its JSON gateway knows nobody by a certificate, only by a token, which it
 * gives for a name and a password. A token is forgotten when etcd does not take it any more: after some idle minutes, when a member
 * with simple tokens was restarted, or when somebody changed users or roles.
 */
import { readFileSync } from "node:fs";
import { StoreFailure } from "./record-store.ts";

/** Files with nothing but the name and the password; a line end after them does not count. They are read at each login. */
export type EtcdUserFiles = { readonly namePath: string; readonly passwordPath: string };

export const LOGIN_PATH = "/v3/auth/authenticate";
/** etcd's words when there is nothing to log in to. */
const NOT_ENABLED = "authentication is not enabled";

export class EtcdLogin {
  readonly #files: EtcdUserFiles;
  /** The token is empty while etcd asks for none. */
  #token: string | undefined;

  constructor(files: EtcdUserFiles) {
    this.#files = files;
  }

  get token(): string | undefined {
    return this.#token;
  }

  /** The text for {@link LOGIN_PATH}. */
  encode(): string {
    return JSON.stringify({ name: readLine(this.#files.namePath), password: readLine(this.#files.passwordPath) });
  }

  /** Takes the answer, or the reason why there is none; false when there is no way in. */
  take(answer: { readonly body?: unknown; readonly why?: string }): boolean {
    const { token } = (answer.body ?? {}) as { readonly token?: string };
    this.#token = token ?? (answer.why?.includes(NOT_ENABLED) === true ? "" : undefined);
    return this.#token !== undefined;
  }

  /** Forgets the token, unless a newer token has replaced it meanwhile. */
  forget(token: string | undefined): void {
    if (this.#token === token) {
      this.#token = undefined;
    }
  }
}

function readLine(path: string): string {
  try {
    return readFileSync(path, "utf8").replace(/\r?\n$/, "");
  } catch (error) {
    throw new StoreFailure(
      { code: "StoreUnavailable", why: String(error) },
      `${path} cannot be read (${String(error)}): give files with the name and the password of etcd's user, readable by this process`,
      { cause: error },
    );
  }
}
