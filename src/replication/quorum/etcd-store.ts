/**
 * Record store in etcd (3.4 or newer, one or more members). It uses the built-in JSON gateway, so it needs no gRPC library.
 *
 * Key: PREFIX + guest, by default `/twinrun/quorum/`. Value: the record as JSON. Revision: the key's mod_revision,
 * which etcd never reuses, so the transaction "if mod_revision is still R, put" is the compare-and-set. Reads are
 * linearizable (etcd's default), so a partitioned old leader serves none.
 *
 * After a lost response a transaction may be retried, on any member. If the first attempt was applied, the retry's
 * compare fails and returns exactly our value (every record carries its request id and version), which counts as
 * stored. If the first arrives after the retry, its own compare fails. The outcome is unknown only if a response is
 * still missing at the deadline.
 *
 * An etcd that is out of space (alarm NOSPACE) refuses writes, but applies the one that reaches the limit before it
 * returns the error. It still serves reads, so a read determines the outcome.
 *
 * Protect etcd with client certificates from its own CA. If it is shared, reserve the prefix for a user with a
 * dedicated role (etcd-login.ts), because the gateway does not map a certificate's common name to a user.
 */
import { Agent as HttpAgent } from "node:http";
import { Agent as HttpsAgent } from "node:https";
import { createSecureContext } from "node:tls";
import { messageOf } from "../../lib/failure.ts";
import { parseQuorumRecord } from "./client/quorum-wire.ts";
import type { QuorumRecord } from "../core/quorum-record.ts";
import { firstWithin } from "../../platform/telemetry/sleep.ts";
import { sendBoundedRequest } from "../../platform/net/bounded-request.ts";
import { findEtcdRemedy } from "./etcd-remedies.ts";
import { EtcdLogin, type EtcdUserFiles, LOGIN_PATH } from "./etcd-login.ts";
import { StoreFailure, type RecordStore, type SetOutcome, type StoredRecord } from "./record-store.ts";
import { readPemFile } from "../../platform/linux/config-text.ts";

export type EtcdTls = {
  readonly caPath?: string | undefined;
  readonly certPath?: string | undefined;
  readonly keyPath?: string | undefined;
};

export type EtcdOptions = {
  /**
   * `http://host:2379` or `https://…`, in order of preference. The last one to respond is tried first, others if it is slow.
   */
  readonly urls: readonly string[];
  readonly tls?: EtcdTls | undefined;
  /** A user is needed only if etcd has authentication enabled. */
  readonly user?: EtcdUserFiles | undefined;
  readonly prefix?: string | undefined;
  /** Timeout of one attempt at one member. */
  readonly attemptTimeoutMs?: number | undefined;
  /** Timeout of the entire operation across all members. */
  readonly timeoutMs?: number | undefined;
};

type Attempt = { readonly tag: "answered"; readonly body: unknown } | Failed;
type Failed = {
  readonly tag: "failed";
  readonly mayBeApplied: boolean;
  readonly why: string;
  /** etcd refuses all writes. Only a read can confirm that this write was not done. */
  readonly isFull?: boolean;
  /** etcd rejects the token, or requires one. */
  readonly isUnauthenticated?: boolean;
};
type Arrival = { readonly member: number; readonly attempt: Attempt };
type Alarm = { readonly alarm?: string };
type KeyValue = { readonly value?: string; readonly mod_revision?: string };

const PREFIX = "/twinrun/quorum/";
const ATTEMPT_TIMEOUT_MS = 400;
/** Shorter than a node's response timeout, so that the node receives the error. */
const TIMEOUT_MS = 900;
const RETRY_DELAY_MS = 20;
/** A healthy member responds within its disk and network latency; after this time the next is tried as well. */
const HEDGE_MS = 30;
const RELOAD_EVERY_MS = 60_000;
const ERRORS_MAX = 4;
const RESPONSE_BYTES_MAX = 1024 * 1024;
/** With these statuses etcd has refused a request before anything was proposed. */
const REFUSED_STATUS = new Set([400, 401, 403, 404, 405, 413, 415]);
/** etcd gives these statuses for a token that has expired, or dates from before a change of users and roles. */
const UNAUTHENTICATED_STATUS = new Set([400, 401]);
/** gRPC's ResourceExhausted: no space left, or too many requests. */
const EXHAUSTED_STATUS = 429;
/** Cache lifetime of etcd's alarm list. Space runs out slowly. */
const ALARMS_AGE_MS = 30_000;

export class EtcdStore implements RecordStore {
  readonly identity: string;
  readonly #urls: readonly URL[];
  readonly #prefix: string;
  readonly #attemptTimeoutMs: number;
  readonly #timeoutMs: number;
  readonly #http = new HttpAgent({ keepAlive: true, maxSockets: 64 });
  readonly #tls: EtcdTls;
  readonly #reloadTimer: NodeJS.Timeout;
  #material: TlsMaterial;
  #https: HttpsAgent;
  readonly #login: EtcdLogin | undefined;
  #preferred = 0;
  #alarms: { readonly blocker: Promise<string | undefined>; readonly atMs: number } | undefined;

  constructor({ urls, tls, user, prefix, attemptTimeoutMs, timeoutMs }: EtcdOptions) {
    this.#urls = urls.map((url) => new URL(url));
    this.#prefix = prefix ?? PREFIX;
    this.identity = `etcd ${this.#prefix}`;
    this.#attemptTimeoutMs = attemptTimeoutMs ?? ATTEMPT_TIMEOUT_MS;
    this.#timeoutMs = timeoutMs ?? TIMEOUT_MS;
    this.#tls = tls ?? {};
    this.#login = user && new EtcdLogin(user);
    this.#material = readMaterial(this.#tls);
    this.#https = createHttpsAgent(this.#material);
    this.#reloadTimer = setInterval(() => this.#reload(), RELOAD_EVERY_MS);
    this.#reloadTimer.unref();
  }

  async read(guest: string): Promise<StoredRecord | undefined> {
    const attempt = await this.#request("/v3/kv/range", { key: this.#key(guest) });
    if (attempt.tag === "failed") {
      throw unavailable(attempt.why);
    }
    return decodeKeyValues(guest, (attempt.body as { kvs?: unknown }).kvs);
  }

  async compareAndSet(guest: string, expectedRevision: string | undefined, record: QuorumRecord): Promise<SetOutcome> {
    const key = this.#key(guest);
    const value = encodeBase64(JSON.stringify(record));
    const attempt = await this.#request("/v3/kv/txn", {
      compare: [{ key, target: "MOD", result: "EQUAL", mod_revision: expectedRevision ?? "0" }],
      success: [{ request_put: { key, value } }],
      failure: [{ request_range: { key } }],
    });
    if (attempt.tag === "answered") {
      return decodeTransaction(guest, value, attempt.body);
    }
    return attempt.isFull === true && !attempt.mayBeApplied
      ? this.#findOutcome(guest, { value, expectedRevision, why: attempt.why })
      : throwUnlessUnknown(attempt);
  }

  /** Reads the record to determine whether a write with an unknown outcome was applied. */
  async #findOutcome(
    guest: string,
    write: { readonly value: string; readonly expectedRevision: string | undefined; readonly why: string },
  ): Promise<SetOutcome> {
    const attempt = await this.#request("/v3/kv/range", { key: this.#key(guest) });
    const body = attempt.tag === "answered" ? (attempt.body as { readonly kvs?: readonly KeyValue[] }) : undefined;
    const [{ value, mod_revision: revision } = {}] = body?.kvs ?? [];
    if (revision !== undefined && value === write.value) {
      return { tag: "stored", revision };
    }
    if (body !== undefined && revision === write.expectedRevision) {
      throw unavailable(write.why);
    }
    return { tag: "unknown", why: write.why };
  }

  async count(): Promise<number> {
    // Every name begins with a digit or a letter, and "{" follows "z".
    const attempt = await this.#request("/v3/kv/range", {
      key: this.#key("0"),
      range_end: this.#key("{"),
      count_only: true,
    });
    if (attempt.tag === "failed") {
      throw unavailable(attempt.why);
    }
    return Number((attempt.body as { readonly count?: string }).count ?? 0);
  }

  async remove(guest: string): Promise<void> {
    const attempt = await this.#request("/v3/kv/deleterange", { key: this.#key(guest) });
    if (attempt.tag === "failed") {
      throw unavailable(attempt.why);
    }
  }

  /** Checks for alarms, which reads do not reveal. A failed alarm query is not a blocker. */
  findBlocker(): Promise<string | undefined> {
    const nowMs = performance.now();
    if (this.#alarms === undefined || nowMs - this.#alarms.atMs > ALARMS_AGE_MS) {
      this.#alarms = {
        blocker: this.#request("/v3/maintenance/alarm", { action: "GET" }).then(formatAlarms),
        atMs: nowMs,
      };
    }
    return this.#alarms.blocker;
  }

  close(): Promise<void> {
    clearInterval(this.#reloadTimer);
    this.#http.destroy();
    this.#https.destroy();
    return Promise.resolve();
  }

  /** Reloads the certificates. They are rotated long before they expire, so requests in flight can use the old ones. */
  #reload(): void {
    try {
      const material = readMaterial(this.#tls);
      if (isSameMaterial(material, this.#material)) {
        return;
      }
      const [before, next] = [this.#https, createHttpsAgent(material)];
      this.#https = next;
      this.#material = material;
      for (const sockets of Object.values(before.freeSockets)) {
        sockets?.forEach((socket) => socket.destroy());
      }
    } catch {
      // The files are only half replaced; they are read again the next time.
    }
  }

  #key(guest: string): string {
    return encodeBase64(this.#prefix + guest);
  }

  /**
   * Sends a hedged request until a member responds or the deadline passes: the next is tried as soon as one fails or is
   * slow. A member whose host just lost power is silent, and a takeover must not wait until that is detected.
   */
  async #request(path: string, body: unknown): Promise<Attempt> {
    const deadlineMs = performance.now() + this.#timeoutMs;
    const isTimeLeft = (): boolean => performance.now() + RETRY_DELAY_MS < deadlineMs;
    const pending = new Map<number, Promise<Arrival>>();
    const errors = new Set<string>();
    let mayBeApplied = false;
    for (let next = this.#preferred; pending.size > 0 || isTimeLeft();) {
      if (!pending.has(next) && isTimeLeft()) {
        const timeoutMs = Math.min(this.#attemptTimeoutMs, deadlineMs - performance.now());
        pending.set(next, this.#tryMember(next, { path, text: JSON.stringify(body), timeoutMs }));
        next = (next + 1) % this.#urls.length;
      }
      const arrival = await firstWithin(HEDGE_MS, pending.values());
      if (arrival === undefined) {
        continue;
      }
      const { member, attempt } = arrival;
      pending.delete(member);
      if (attempt.tag === "answered") {
        this.#preferred = member;
        return attempt;
      }
      if (attempt.isFull === true) {
        return { ...attempt, mayBeApplied: mayBeApplied || pending.size > 0 };
      }
      mayBeApplied ||= attempt.mayBeApplied;
      errors.add(attempt.why);
      await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
    }
    return { tag: "failed", mayBeApplied, why: [...errors].slice(0, ERRORS_MAX).join("; ") };
  }

  async #tryMember(
    member: number,
    call: { readonly path: string; readonly text: string; readonly timeoutMs: number },
  ): Promise<Arrival> {
    const deadlineMs = performance.now() + call.timeoutMs;
    const login = this.#login;
    if (login !== undefined && login.token === undefined) {
      const refusal = await this.#logIn(login, new URL(LOGIN_PATH, this.#urls[member]), call.timeoutMs);
      if (refusal !== undefined) {
        return { member, attempt: { tag: "failed", mayBeApplied: false, why: refusal } };
      }
    }
    const token = login?.token;
    const url = new URL(call.path, this.#urls[member]);
    const attempt = await this.#post(url, call.text, Math.max(1, deadlineMs - performance.now()), token);
    if (attempt.tag === "failed" && attempt.isUnauthenticated === true) {
      login?.invalidate(token);
    }
    return { member, attempt };
  }

  /** Returns why the login failed, if it did. */
  async #logIn(login: EtcdLogin, url: URL, timeoutMs: number): Promise<string | undefined> {
    try {
      const response = await this.#post(url, login.encode(), timeoutMs);
      return login.acceptResponse(response)
        ? undefined
        : response.tag === "failed"
          ? response.why
          : "etcd returned no token";
    } catch (error) {
      return messageOf(error); // The files with the name and the password could not be read.
    }
  }

  async #post(url: URL, body: string, timeoutMs: number, token = ""): Promise<Attempt> {
    const reply = await sendBoundedRequest(url, {
      method: "POST",
      agent: url.protocol === "https:" ? this.#https : this.#http,
      headers: {
        "content-type": "application/json",
        "content-length": Buffer.byteLength(body),
        ...(token === "" ? {} : { authorization: token }),
      },
      body,
      timeoutMs,
      responseLengthMax: RESPONSE_BYTES_MAX,
    });
    return reply.tag === "answered"
      ? decodeResponse(url, reply.status, reply.text)
      : { tag: "failed", mayBeApplied: reply.isSent, why: `etcd at ${url.host}: ${reply.why}` };
  }
}

function decodeResponse(url: URL, status: number, text: string): Attempt {
  if (status === 200) {
    try {
      return { tag: "answered", body: JSON.parse(text) };
    } catch {
      return { tag: "failed", mayBeApplied: true, why: `etcd at ${url.host}: the response is not JSON` };
    }
  }
  const why = `etcd at ${url.host}: status ${status}, ${text.slice(0, 200)}`;
  return status === EXHAUSTED_STATUS
    ? { tag: "failed", mayBeApplied: false, why, isFull: true }
    : {
        tag: "failed",
        mayBeApplied: !REFUSED_STATUS.has(status),
        why,
        isUnauthenticated: UNAUTHENTICATED_STATUS.has(status),
      };
}

function formatAlarms(response: Attempt): string | undefined {
  const { alarms = [] } = response.tag === "answered" ? (response.body as { readonly alarms?: readonly Alarm[] }) : {};
  const [first] = alarms.flatMap(({ alarm = "NONE" }) => (alarm === "NONE" ? [] : [`etcd has raised alarm ${alarm}`]));
  return first === undefined ? undefined : `${first}; ${findEtcdRemedy(first)}`;
}

function throwUnlessUnknown({ mayBeApplied, why }: Failed): SetOutcome {
  if (mayBeApplied) {
    return { tag: "unknown", why };
  }
  throw unavailable(why);
}

function decodeTransaction(guest: string, value: string, body: unknown): SetOutcome {
  const response = body as {
    readonly succeeded?: boolean;
    readonly header?: { readonly revision?: string };
    readonly responses?: readonly { readonly response_range?: { readonly kvs?: unknown } }[];
  };
  if (response.succeeded === true && response.header?.revision !== undefined) {
    return { tag: "stored", revision: response.header.revision };
  }
  const kvs = response.responses?.[0]?.response_range?.kvs;
  const current = decodeKeyValues(guest, kvs);
  const isOurs = current !== undefined && (kvs as readonly KeyValue[])[0]?.value === value;
  return isOurs ? { tag: "stored", revision: current.revision } : { tag: "conflict", current };
}

function decodeKeyValues(guest: string, kvs: unknown): StoredRecord | undefined {
  const [first] = Array.isArray(kvs) ? (kvs as readonly KeyValue[]) : [];
  if (first === undefined) {
    return undefined;
  }
  try {
    const { value = "", mod_revision: revision = "" } = first;
    if (!/^[1-9][0-9]*$/.test(revision)) {
      throw new Error("it has no mod_revision");
    }
    const record = parseQuorumRecord(JSON.parse(Buffer.from(value, "base64").toString("utf8")));
    return { record, revision };
  } catch (error) {
    const message = `the value of ${guest} in etcd is not a quorum record (${String(error)}): find out which node runs the VM and remove the key`;
    throw new StoreFailure({ code: "RecordDamaged", where: guest }, message, { cause: error });
  }
}

type TlsMaterial = { readonly ca?: Buffer; readonly cert?: Buffer; readonly key?: Buffer };

function readMaterial({ caPath, certPath, keyPath }: EtcdTls): TlsMaterial {
  return withoutUndefined({ ca: readPem(caPath), cert: readPem(certPath), key: readPem(keyPath) });
}

const isSameMaterial = (left: TlsMaterial, right: TlsMaterial): boolean =>
  (["ca", "cert", "key"] as const).every((part) => left[part]?.toString("hex") === right[part]?.toString("hex"));

/** Throws if the certificate and key do not match. */
function createHttpsAgent(material: TlsMaterial): HttpsAgent {
  createSecureContext(material);
  return new HttpsAgent({ keepAlive: true, maxSockets: 64, minVersion: "TLSv1.2", ...material });
}

function readPem(path: string | undefined): Buffer | undefined {
  try {
    return path === undefined ? undefined : readPemFile(path);
  } catch (error) {
    throw new StoreFailure(
      { code: "StoreUnavailable", why: String(error) },
      `${path ?? ""} cannot be read (${String(error)}): give the etcd client's PEM files and make them readable by this user`,
      { cause: error },
    );
  }
}

function encodeBase64(text: string): string {
  return Buffer.from(text, "utf8").toString("base64");
}

function unavailable(why: string): StoreFailure {
  return new StoreFailure({ code: "StoreUnavailable", why }, `${why}; ${findEtcdRemedy(why)}`);
}

/** Leaves out fields that are undefined. */
function withoutUndefined<T extends Record<string, unknown>>(
  options: T,
): Partial<{ [K in keyof T]: Exclude<T[K], undefined> }> {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as Partial<{
    [K in keyof T]: Exclude<T[K], undefined>;
  }>;
}
