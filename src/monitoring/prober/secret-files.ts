/** The logins of probes: DIRECTORY/SECRET/username and DIRECTORY/SECRET/password, as Kubernetes mounts Secrets. */
import { closeSync, constants, openSync, readSync } from "node:fs";
import { join } from "node:path";
import { decodeText, TextFailure } from "../../lib/decode-text.ts";
import { messageOf } from "../../lib/failure.ts";
import type { ProbeLogin } from "./probe-protocol.ts";
import { ProbeFailure } from "./probe-failure.ts";

const ENTRY_BYTES_MAX = 1_024;
/** A name of this form cannot lead out of the directory. */
const SECRET_NAME = /^[a-z0-9][-a-z0-9.]{0,252}$/;

type CacheEntry = { readonly login: ProbeLogin | ProbeFailure; readonly readAtMs: number };

export class SecretFiles {
  readonly #directory: string | undefined;
  readonly #ttlMs: number;
  readonly #cached = new Map<string, CacheEntry>();

  /** The files of a Secret are read again when they were last read `ttlMs` ago. */
  constructor(directory: string | undefined, ttlMs: number) {
    this.#directory = directory;
    this.#ttlMs = ttlMs;
  }

  /** Returns the same object for as long as the entries stay the same. Throws a ProbeFailure if there is no password. */
  read(name: string, nowMs: number): ProbeLogin {
    let cached = this.#cached.get(name);
    if (cached === undefined || nowMs - cached.readAtMs >= this.#ttlMs) {
      const login = this.#load(name);
      cached = { login: cached !== undefined && isSame(cached.login, login) ? cached.login : login, readAtMs: nowMs };
      this.#cached.set(name, cached);
    }
    if (cached.login instanceof ProbeFailure) {
      throw cached.login;
    }
    return cached.login;
  }

  /** Evicts all other Secrets. */
  retainOnly(names: ReadonlySet<string | undefined>): void {
    for (const name of this.#cached.keys()) {
      if (!names.has(name)) {
        this.#cached.delete(name);
      }
    }
  }

  #load(name: string): CacheEntry["login"] {
    const directory = SECRET_NAME.test(name) ? this.#directory : undefined;
    let username: string | undefined, password: string | undefined;
    try {
      [username, password] = ["username", "password"].map((entry) =>
        directory === undefined ? undefined : readEntry(join(directory, name, entry)),
      );
    } catch (error) {
      return new ProbeFailure(
        "NoCredentials",
        `an entry of Secret ${name.slice(0, 63)} cannot be read (${messageOf(error)})`,
      );
    }
    if (password === undefined) {
      const message = `the prober finds no password of at most ${ENTRY_BYTES_MAX} bytes in Secret ${name.slice(0, 63)}`;
      return new ProbeFailure("NoCredentials", `${message}: create it with the entries username and password`);
    }
    return { username: username === "" ? undefined : username, password };
  }
}

const isSame = (one: CacheEntry["login"], other: CacheEntry["login"]): boolean =>
  "password" in one && "password" in other && one.password === other.password && one.username === other.username;

/** Undefined if the file is missing or too long. Throws a TextFailure, also for a zero, which would end a PostgreSQL field. */
function readEntry(path: string): string | undefined {
  const bytes = Buffer.alloc(ENTRY_BYTES_MAX + 1);
  let file: number | undefined;
  try {
    file = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const length = readSync(file, bytes);
    return length > ENTRY_BYTES_MAX ? undefined : decodeText(bytes.subarray(0, length)).replace(/\r?\n$/, "");
  } catch (error) {
    if (error instanceof TextFailure) {
      throw error;
    }
    return undefined;
  } finally {
    if (file !== undefined) {
      closeSync(file);
    }
  }
}
