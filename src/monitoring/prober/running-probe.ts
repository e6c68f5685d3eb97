/** One probe of one guest: its persistent connection, its single in-flight request, and its uncollected samples. */
import { connect } from "node:net";
import type { ProbeSpec } from "../../api/monitoring.ts";
import { type ProbeSample, SAMPLES_MAX } from "../api/prober-protocol.ts";
import type { ProbeProtocol, ProbeLogin, Reply } from "./probe-protocol.ts";
import { GuestConnection } from "./guest-connection.ts";
import { createHttpProbe } from "./http-probe.ts";
import { createLineProbe } from "./line-probe.ts";
import { createMysqlProbe } from "./mysql-probe.ts";
import { createPostgresProbe } from "./postgres-probe.ts";
import { IdleFailure, OptionalTlsFailure, ProbeFailure } from "./probe-failure.ts";
import { createRedisProbe } from "./redis-probe.ts";
import type { SecretFiles } from "./secret-files.ts";
import { type TimedSample, Stopwatch, roundToMicroseconds } from "./stopwatch.ts";
import { REQUEST_COST } from "./probe-scheduler.ts";

export type ProbeTiming = {
  /** Interval between the requests to a target. */
  readonly everyMs: number;
  readonly timeoutMs: number;
  /** A request that has been in flight for this long is reported as pending. */
  readonly hangingMs: number;
  /** The backoff after a refused login. It doubles with each further refusal, four times. */
  readonly loginBackoffMs: number;
};

type TargetOptions = {
  readonly address: string;
  readonly probe: ProbeSpec;
  /** The reason that the address must not be probed. */
  readonly refusal: string | undefined;
  readonly secrets: SecretFiles;
  readonly timing: ProbeTiming;
};

type RefusedLogin = {
  readonly login: ProbeLogin | undefined;
  readonly failure: ProbeFailure;
  readonly count: number;
  readonly untilMs: number;
};

export class RunningProbe {
  readonly #options: TargetOptions;
  readonly #protocol: ProbeProtocol;
  #samples: TimedSample[] = [];
  #connection: GuestConnection | undefined;
  #login: ProbeLogin | undefined;
  #refused: RefusedLogin | undefined;
  /** The stopwatch of the in-flight request. */
  #stopwatch: Stopwatch | undefined;
  #deadline: NodeJS.Timeout | undefined;
  #certificate: ProbeSample["certificate"];
  #isClosed = false;

  constructor(options: TargetOptions) {
    this.#options = options;
    this.#protocol = createProtocol(options.address, options.probe);
  }

  get secretName(): string | undefined {
    return this.#protocol.secretName;
  }

  get work(): number {
    if (this.#stopwatch !== undefined) {
      return REQUEST_COST.nothing;
    }
    if (this.#connection?.isOpen === true) {
      return REQUEST_COST.reusedConnection;
    }
    const { tls, https, postgres, mysql, redis } = this.#options.probe;
    const hasHandshake = (tls ?? https ?? postgres ?? mysql) !== undefined || redis?.tls === true;
    return hasHandshake ? REQUEST_COST.handshake : REQUEST_COST.newConnection;
  }

  /** Sends a request unless one is in flight. */
  fire(): void {
    if (this.#stopwatch === undefined) {
      void this.#measure();
      return;
    }
    // Most requests end before their next turn, and so never need a timer.
    const { startedAtMs } = this.#stopwatch;
    const { timeoutMs } = this.#options.timing;
    this.#deadline ??= setTimeout(
      () => this.#abort(timedOut(this.#stopwatch, timeoutMs)),
      Math.max(0, startedAtMs + timeoutMs - performance.now()),
    );
  }

  /** The samples since the last call, the oldest first, and one more for a request that hangs. */
  takeSamples(nowMs: number): ProbeSample[] {
    const measured = [...this.#samples, ...this.#readPending(nowMs)].slice(-SAMPLES_MAX);
    this.#samples = [];
    const last = measured.at(-1);
    if (last !== undefined && this.#certificate !== undefined) {
      last.certificate = this.#certificate;
    }
    return measured.map(({ endedAtMs, ...sample }) =>
      Object.assign(sample, { ageMs: roundToMicroseconds(Math.max(0, nowMs - endedAtMs)) }),
    );
  }

  close(): void {
    this.#isClosed = true;
    this.#abort(undefined);
  }

  #readPending(nowMs: number): TimedSample[] {
    const { probe, timing } = this.#options;
    const stopwatch = this.#stopwatch;
    const waitedMs = nowMs - (stopwatch?.startedAtMs ?? nowMs);
    if (stopwatch === undefined || waitedMs < timing.hangingMs) {
      return [];
    }
    const isLate = waitedMs > (probe.objective?.latencyMs ?? 0);
    return [{ ...stopwatch.read(isLate ? summarize(timedOut(stopwatch, waitedMs)) : undefined), isPending: true }];
  }

  async #measure(): Promise<void> {
    const stopwatch = new Stopwatch();
    this.#stopwatch = stopwatch;
    let reply: Reply;
    try {
      reply = await this.#request(stopwatch);
    } catch (error) {
      if (!(error instanceof ProbeFailure)) {
        throw error;
      }
      reply = { isReusable: false, failure: error };
    }
    this.#record(stopwatch, reply);
    clearTimeout(this.#deadline);
    this.#deadline = undefined;
    this.#stopwatch = undefined;
    this.#connection?.markIdle();
    if (!reply.isReusable || this.#options.probe.reconnect || this.#connection?.isCertificateStale === true) {
      this.#connection?.close();
    }
  }

  #record(stopwatch: Stopwatch, { failure, isRedirect }: Reply): void {
    const sample = stopwatch.read(failure && summarize(failure));
    if (this.#samples.push(isRedirect === true ? { ...sample, isRedirect } : sample) > SAMPLES_MAX) {
      this.#samples.shift();
    }
  }

  async #request(stopwatch: Stopwatch): Promise<Reply> {
    const login = this.#admit(stopwatch.startedAtMs);
    const existing = this.#findReusable(login);
    if (existing !== undefined) {
      existing.reuse(stopwatch);
      try {
        return await this.#protocol.request(existing);
      } catch (error) {
        // A server may close an idle connection just as a request is sent. Clients then retry on a new one.
        const closedWithoutResponse =
          error instanceof ProbeFailure && error.detail.code === "Closed" && existing.isAwaitingResponse;
        const isStale = closedWithoutResponse || error instanceof IdleFailure;
        if (!isStale || this.#isClosed) {
          throw error;
        }
      }
    }
    return await this.#protocol.request(await this.#connect(stopwatch, login));
  }

  /** The login for a request. Throws a ProbeFailure if no request may be sent now. */
  #admit(nowMs: number): ProbeLogin | undefined {
    const { refusal } = this.#options;
    if (refusal !== undefined) {
      throw new ProbeFailure("Unreachable", refusal);
    }
    const login = this.#readLogin(nowMs);
    if (this.#refused?.login !== login) {
      this.#refused = undefined;
    }
    if (this.#refused !== undefined && nowMs < this.#refused.untilMs) {
      throw this.#refused.failure;
    }
    return login;
  }

  #readLogin(nowMs: number): ProbeLogin | undefined {
    const login = this.secretName === undefined ? undefined : this.#options.secrets.read(this.secretName, nowMs);
    if (this.#protocol.needsUsername === true && login?.username === undefined) {
      throw new ProbeFailure("NoCredentials", "the probe's Secret has no entry username: add it");
    }
    return login;
  }

  #findReusable(login: ProbeLogin | undefined): GuestConnection | undefined {
    const existing = this.#connection;
    const isInSync = existing?.hasUnread === false || this.#protocol.ignoresUnsolicited === true;
    return existing?.isOpen === true && isInSync && login === this.#login ? existing : undefined;
  }

  async #connect(stopwatch: Stopwatch, login: ProbeLogin | undefined, prefersTls = true): Promise<GuestConnection> {
    const { address, probe, timing } = this.#options;
    this.#connection?.close();
    const connection = new GuestConnection(address, probe.port, stopwatch);
    this.#connection = connection;
    this.#login = login;
    await connection.awaitConnected();
    try {
      await this.#protocol.setUp(connection, login, prefersTls);
    } catch (failure) {
      if (failure instanceof OptionalTlsFailure && !this.#isClosed) {
        return await this.#connect(stopwatch, login, false);
      }
      // Servers lock an account after some wrong passwords.
      if (failure instanceof ProbeFailure && failure.detail.code === "LoginFailed") {
        const count = this.#refused?.count ?? 0;
        const untilMs = performance.now() + timing.loginBackoffMs * 2 ** Math.min(count, 4);
        this.#refused = { login, failure, count: count + 1, untilMs };
      }
      throw failure;
    }
    this.#refused = undefined;
    this.#certificate = connection.certificate;
    return connection;
  }

  #abort(failure: ProbeFailure | undefined): void {
    const phase = this.#stopwatch?.phase;
    const cancel = phase === "processing" || phase === "transfer" ? this.#protocol.encodeCancel?.() : undefined;
    this.#connection?.close(failure);
    if (cancel !== undefined) {
      const { address, probe, timing } = this.#options;
      const socket = connect({ host: address, port: probe.port, signal: AbortSignal.timeout(timing.timeoutMs) });
      socket.on("error", () => undefined).end(cancel, () => socket.destroy());
    }
  }
}

function createProtocol(address: string, probe: ProbeSpec): ProbeProtocol {
  const http = probe.http ?? probe.https;
  if (http !== undefined) {
    return createHttpProbe(address, probe, http);
  }
  if (probe.postgres !== undefined) {
    return createPostgresProbe(probe.postgres);
  }
  if (probe.mysql !== undefined) {
    return createMysqlProbe(probe.mysql);
  }
  return probe.redis === undefined ? createLineProbe(probe) : createRedisProbe(probe.redis);
}

const summarize = ({ detail, message }: ProbeFailure): ProbeSample["failure"] => ({ code: detail.code, message });

function timedOut(stopwatch: Stopwatch | undefined, afterMs: number): ProbeFailure {
  const seconds = Math.round(afterMs / 100) / 10;
  return new ProbeFailure(
    "TimedOut",
    stopwatch?.phase === "connect"
      ? `no connection within ${seconds} s: check that the VM is running, and that firewalls and NetworkPolicies admit the prober`
      : `no complete response within ${seconds} s: check whether the service hangs, and whether it speaks the probe's protocol`,
  );
}
