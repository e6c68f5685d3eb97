/**
 * Client session: numbered requests over concurrent long-lived connections, each with one request in flight.
 *
 * The counted, redis and ledger clients supply the requests and reply checks. Sequencing, timing, gap detection and
 * fault reporting are shared here. A connection is abandoned after a fault, because later replies would prove nothing.
 */
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { round, summarizeLatencies, type LatencyStats } from "./latency-stats.ts";
import type { ExchangeResult, ReplyConnection } from "./reply-connection.ts";

/**
 * - `lost`: a reply timed out, or acknowledged data is missing afterwards
 * - `duplicated`: a reply arrived twice, or a request ran twice
 * - `reordered`: a reply belongs to a different request
 * - `broken`: the connection did not survive
 * - `wrong`: a reply is malformed
 */
export type FaultKind = "lost" | "duplicated" | "reordered" | "broken" | "wrong";
export type ClientFault = {
  readonly kind: FaultKind;
  readonly connection: number;
  readonly number: number;
  readonly detail: string;
  readonly atMs: number;
};

export type ReplyVerdict = { readonly kind: FaultKind; readonly detail: string };

/** Protocol-specific part of a client. `number` counts from 1 on each connection. */
export type ClientProtocol<Reply> = {
  readonly open: (connection: number) => Promise<ReplyConnection<Reply>>;
  readonly encodeRequest: (connection: number, number: number) => string | Buffer;
  /** Returns the reply's fault, if any. */
  readonly checkResult: (connection: number, number: number, reply: Reply) => ReplyVerdict | undefined;
  /** Checks after the last reply that all acknowledged data is present. */
  readonly verify?: (connection: number, acknowledged: number) => Promise<ReplyVerdict | undefined>;
};

export type ClientSessionOptions = {
  readonly connectionsCount: number;
  /** Pause between a reply and the next request. */
  readonly thinkMs: number;
  /** Requests per connection; 0 runs until stopped. */
  readonly requestsMax: number;
  /** A reply that takes longer is lost. */
  readonly stallMs: number;
  /** Latencies of at least this length are listed individually, with a timestamp. */
  readonly gapMs: number;
  /** File for all samples as "EPOCH_MS LATENCY_MS" lines; empty to disable. */
  readonly samplesPath: string;
  /** Does not verify if all connections have failed, after which the guest may be down for long. */
  readonly verifiesOnlyAtStop?: boolean;
};

export const defaultSessionOptions: ClientSessionOptions = {
  connectionsCount: 1,
  thinkMs: 0,
  requestsMax: 0,
  stallMs: 60_000,
  gapMs: 100,
  samplesPath: "",
};

export type Gap = { readonly connection: number; readonly startedAtMs: number; readonly ms: number };

export type ClientProgress = {
  readonly repliesCount: number;
  readonly faultsCount: number;
  /** The last acknowledged number of each connection. */
  readonly acknowledged: readonly number[];
};

export type ClientResult = {
  readonly connectionsCount: number;
  /** Connections without any fault. */
  readonly connectionsSurvived: number;
  readonly repliesCount: number;
  readonly acknowledged: readonly number[];
  readonly faults: readonly ClientFault[];
  readonly faultsCount: Readonly<Record<FaultKind, number>>;
  readonly perSecond: number;
  readonly latency: LatencyStats;
  readonly longestGap: Gap | null;
  readonly gaps: readonly Gap[];
  readonly startedAtMs: number;
  readonly endedAtMs: number;
};

/** Limits on the lists in a result; the counts remain complete. */
const faultsListedMax = 100;
const gapsListedMax = 2000;

export class ClientSession<Reply> {
  readonly #protocol: ClientProtocol<Reply>;
  readonly #options: ClientSessionOptions;
  readonly #faults: ClientFault[] = [];
  readonly #faultsCount: Record<FaultKind, number> = { lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 };
  readonly #gaps: Gap[] = [];
  readonly #latenciesMs: number[] = [];
  readonly #samples: string[] = [];
  readonly #acknowledged: number[];
  readonly #faulty = new Set<number>();
  #longestGap: Gap | null = null;
  #connections: readonly ReplyConnection<Reply>[] = [];
  #stopping = false;
  #isAbandoned = false;
  #startedAtMs = 0;

  constructor(protocol: ClientProtocol<Reply>, options: ClientSessionOptions) {
    this.#protocol = protocol;
    this.#options = options;
    this.#acknowledged = new Array<number>(options.connectionsCount).fill(0);
  }

  get progress(): ClientProgress {
    return { repliesCount: this.#latenciesMs.length, faultsCount: this.#faulty.size, acknowledged: this.#acknowledged };
  }

  /** Stops after the requests in flight have completed. */
  stop(): void {
    this.#stopping = true;
  }

  /** Stops at once and verifies nothing, for a guest that has lost its connections in a reboot. */
  abandon(): void {
    this.stop();
    this.#isAbandoned = true;
    this.#connections.forEach((opened) => opened.abandon());
  }

  async run(): Promise<ClientResult> {
    const all = this.#acknowledged.map((_, connection) => connection);
    const connections = await Promise.all(all.map((connection) => this.#protocol.open(connection)));
    this.#connections = connections;
    this.#startedAtMs = clientClockMs();
    await Promise.all(connections.map((opened, connection) => this.#runConnection(opened, connection)));
    const endedAtMs = clientClockMs();
    // Give duplicate replies time to arrive.
    await sleep(this.#isAbandoned ? 0 : 500);
    for (const [connection, opened] of connections.entries()) {
      this.#checkLeftovers(opened, connection);
      opened.close();
    }
    const isVerified = !this.#isAbandoned && (this.#stopping || this.#options.verifiesOnlyAtStop !== true);
    for (const connection of isVerified ? all : []) {
      await this.#verify(connection);
    }
    if (this.#options.samplesPath !== "") {
      writeFileSync(this.#options.samplesPath, this.#samples.join(""));
    }
    return this.#report(endedAtMs);
  }

  async #runConnection(opened: ReplyConnection<Reply>, connection: number): Promise<void> {
    const { requestsMax, thinkMs, stallMs } = this.#options;
    const last = requestsMax === 0 ? Infinity : requestsMax;
    for (let number = 1; number <= last && !this.#stopping; number += 1) {
      const sentAtMs = clientClockMs();
      const result = await opened.exchange(this.#protocol.encodeRequest(connection, number), stallMs);
      this.#recordLatency(connection, sentAtMs, clientClockMs() - sentAtMs);
      const verdict = this.#checkResult(connection, number, result);
      if (verdict !== undefined) {
        this.#recordFault(connection, number, verdict);
        return;
      }
      this.#acknowledged[connection] = number;
      if (thinkMs > 0) {
        await sleep(thinkMs);
      }
    }
  }

  #checkResult(connection: number, number: number, result: ExchangeResult<Reply>): ReplyVerdict | undefined {
    switch (result.tag) {
      case "reply":
        return this.#protocol.checkResult(connection, number, result.reply);
      case "stalled":
        return { kind: "lost", detail: `no reply within ${result.afterMs} ms` };
      case "broken":
        return { kind: "broken", detail: result.detail };
    }
  }

  #checkLeftovers(opened: ReplyConnection<Reply>, connection: number): void {
    const number = this.#acknowledged[connection] ?? 0;
    for (const reply of opened.unsolicited) {
      this.#recordFault(connection, number, {
        kind: "duplicated",
        detail: `unexpected reply: ${JSON.stringify(reply)}`,
      });
    }
    if (opened.broken !== undefined && !this.#faulty.has(connection)) {
      this.#recordFault(connection, number, { kind: "broken", detail: opened.broken.detail });
    }
  }

  async #verify(connection: number): Promise<void> {
    const acknowledged = this.#acknowledged[connection] ?? 0;
    const verdict = await this.#protocol.verify?.(connection, acknowledged);
    if (verdict !== undefined) {
      this.#recordFault(connection, acknowledged, verdict);
    }
  }

  #recordLatency(connection: number, startedAtMs: number, ms: number): void {
    this.#latenciesMs.push(ms);
    const gap = { connection, startedAtMs: round(startedAtMs), ms: round(ms) };
    if (this.#longestGap === null || ms > this.#longestGap.ms) {
      this.#longestGap = gap;
    }
    if (ms >= this.#options.gapMs && this.#gaps.length < gapsListedMax) {
      this.#gaps.push(gap);
    }
    if (this.#options.samplesPath !== "") {
      this.#samples.push(`${gap.startedAtMs} ${gap.ms}\n`);
    }
  }

  #recordFault(connection: number, number: number, { kind, detail }: ReplyVerdict): void {
    this.#faulty.add(connection);
    this.#faultsCount[kind] += 1;
    if (this.#faults.length < faultsListedMax) {
      this.#faults.push({ kind, connection, number, detail, atMs: round(clientClockMs()) });
    }
  }

  #report(endedAtMs: number): ClientResult {
    const repliesCount = this.#acknowledged.reduce((sum, count) => sum + count, 0);
    return {
      connectionsCount: this.#acknowledged.length,
      connectionsSurvived: this.#acknowledged.length - this.#faulty.size,
      repliesCount,
      acknowledged: this.#acknowledged,
      faults: this.#faults,
      faultsCount: this.#faultsCount,
      perSecond: round((repliesCount * 1000) / Math.max(1, endedAtMs - this.#startedAtMs)),
      latency: summarizeLatencies(this.#latenciesMs),
      longestGap: this.#longestGap,
      gaps: this.#gaps,
      startedAtMs: round(this.#startedAtMs),
      endedAtMs: round(endedAtMs),
    };
  }
}

/** Milliseconds since 1970 with a fraction: comparable between the processes of one machine, and monotonic in each. */
export const clientClockMs = (): number => performance.timeOrigin + performance.now();
