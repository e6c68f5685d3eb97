/**
 * Lease-based leader election.
 *
 * Contract: `lead` runs in at most one process at a time. Its signal is aborted when leadership is lost or uncertain,
 * at least `leaseMs - renewMs` before another leader can start. The election then waits for it to return. Check
 * `isCertain` before writing after a long wait, because a suspended process detects the loss only when it resumes.
 */
import { type Clock, monotonicClock } from "../telemetry/clock.ts";
import { type Log, silentLog } from "../telemetry/log.ts";
import type { Cluster } from "./cluster.ts";
import {
  acquireLeaseSpec,
  releaseLeaseSpec,
  type ElectionTiming,
  type LeaseSpec,
  mayAcquireLease,
  type Observation,
  observeLease,
} from "./election-state.ts";
import { hasKubeCode, KubeFailure } from "./kube-failure.ts";
import { kindOf, type KubeObject } from "./kube-object.ts";
import { encodeMicroTime } from "./micro-time.ts";
import { sleep } from "../telemetry/sleep.ts";

export type LeaderElectionOptions = {
  readonly cluster: Pick<Cluster, "read" | "create" | "replace">;
  readonly namespace: string;
  /** The name of the Lease. */
  readonly name: string;
  /** Unique per process: the name and uid of the pod. */
  readonly identity: string;
  /** Returns annotations that are written with each renewal. */
  readonly annotate?: (() => Readonly<Record<string, string>>) | undefined;
  readonly timing?: Partial<ElectionTiming> | undefined;
  readonly log?: Log | undefined;
  readonly clock?: Clock | undefined;
};

export type Leadership = {
  /** Aborted when the leadership ends. */
  readonly signal: AbortSignal;
  /** True while no other process can be the leader. */
  isCertain(): boolean;
};

/** `ended`: `lead` returned by itself. */
export type ElectionEnd = "stopped" | "lost" | "ended";

type Lease = KubeObject & { readonly spec?: LeaseSpec };

const defaultTiming: ElectionTiming = { leaseMs: 15_000, renewMs: 10_000, retryMs: 2_000 };
const leases = kindOf("coordination.k8s.io/v1", "Lease");

export class LeaderElection {
  readonly #options: LeaderElectionOptions;
  readonly #timing: ElectionTiming;
  readonly #clock: Clock;
  readonly #log: Log;
  #observation: Observation | undefined;
  /** The Lease as the last attempt has written it; undefined if that failed. */
  #written: Lease | undefined;
  /** The time by our clock, taken before the request was sent. */
  #renewedAtMs = -Infinity;
  /** The last logged reason for not leading or renewing. */
  #lastLogged = "";

  constructor(options: LeaderElectionOptions) {
    this.#options = options;
    this.#timing = { ...defaultTiming, ...options.timing };
    this.#clock = options.clock ?? monotonicClock;
    this.#log = (options.log ?? silentLog).child({ lease: options.name, identity: options.identity });
  }

  /** Acquires the Lease, runs `lead` once, and releases the Lease. Errors from `lead` propagate. */
  async run(lead: (leadership: Leadership) => Promise<void>, stop: AbortSignal): Promise<ElectionEnd> {
    if (!(await this.#acquire(stop))) {
      return "stopped";
    }
    this.#log.info({}, "leading");
    const controller = new AbortController();
    const onStop = (): void => {
      controller.abort();
    };
    stop.addEventListener("abort", onStop);
    const working = new AbortController();
    const renewing = this.#renewUntil(working.signal).finally(() => {
      controller.abort();
    });
    try {
      await lead({ signal: controller.signal, isCertain: () => !controller.signal.aborted && this.#isCertain() });
    } finally {
      stop.removeEventListener("abort", onStop);
      working.abort();
      await renewing;
      await this.#release();
    }
    if (!this.#isCertain()) {
      return "lost";
    }
    return stop.aborted ? "stopped" : "ended";
  }

  #isCertain(): boolean {
    return this.#clock.nowMs() - this.#renewedAtMs < this.#timing.renewMs;
  }

  async #acquire(stop: AbortSignal): Promise<boolean> {
    while (!stop.aborted) {
      if ((await this.#tryAcquireOrRenew(stop)) === "ours") {
        return true;
      }
      await sleep(this.#timing.retryMs * (1 + 0.2 * Math.random()), stop);
    }
    return false;
  }

  /** Ends when the work has ended or leadership is lost. */
  async #renewUntil(workEnded: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(this.#timing.retryMs, workEnded);
      if (workEnded.aborted) {
        return;
      }
      const deadlineMs = this.#renewedAtMs + this.#timing.renewMs - this.#clock.nowMs();
      const outcome = await withDeadline(deadlineMs, workEnded, (signal) => this.#tryAcquireOrRenew(signal));
      if (outcome === "taken") {
        this.#renewedAtMs = -Infinity;
      }
      if (!this.#isCertain()) {
        this.#log.warn({}, "leadership lost");
        return;
      }
    }
  }

  async #tryAcquireOrRenew(signal: AbortSignal): Promise<"ours" | "taken" | "failed"> {
    const startedAtMs = this.#clock.nowMs();
    try {
      const isOurs = await this.#renewOrClaim(signal);
      if (isOurs) {
        this.#renewedAtMs = startedAtMs;
      }
      this.#logOnChange(isOurs ? "" : "another process leads", {});
      return isOurs ? "ours" : "taken";
    } catch (error) {
      if (!(error instanceof KubeFailure)) {
        throw error;
      }
      // After a conflict another candidate was faster; the next attempt sees which one.
      if (!["Conflict", "AlreadyExists", "Aborted"].includes(error.detail.code)) {
        this.#logOnChange("the Lease cannot be read or written", { error });
      }
      return "failed";
    }
  }

  /** A renewal skips the read, so that a leader outlasts a slower API server. A conflict shows that the Lease has changed. */
  async #renewOrClaim(signal: AbortSignal): Promise<boolean> {
    const written = this.#written;
    this.#written = undefined;
    try {
      return await this.#claim(signal, written);
    } catch (error) {
      if (written !== undefined && hasKubeCode(error, "Conflict")) {
        return this.#claim(signal);
      }
      throw error;
    }
  }

  async #claim(signal: AbortSignal, known?: Lease): Promise<boolean> {
    const { cluster, namespace, name, identity } = this.#options;
    const options = { signal, timeoutMs: this.#timing.renewMs / 2 };
    const lease = known ?? (await cluster.read<Lease>({ kind: leases, namespace, name }, options));
    this.#observation = observeLease(this.#observation, lease?.metadata.resourceVersion, this.#clock.nowMs());
    const candidate = { identity, timing: this.#timing };
    if (!mayAcquireLease(lease?.spec, this.#observation, { ...candidate, nowMs: this.#clock.nowMs() })) {
      return false;
    }
    const spec = acquireLeaseSpec(lease?.spec, candidate, encodeMicroTime(new Date()));
    if (lease === undefined) {
      const metadata = { namespace, name };
      this.#written = await cluster.create<Lease>(
        { apiVersion: leases.apiVersion, kind: leases.kind, metadata, spec },
        options,
      );
    } else {
      const metadata = {
        ...lease.metadata,
        annotations: { ...lease.metadata.annotations, ...this.#options.annotate?.() },
      };
      this.#written = await cluster.replace<Lease>({ ...lease, metadata, spec }, options);
    }
    return true;
  }

  /** Releases the Lease only if it is certainly still ours; otherwise the other candidates wait until it expires. */
  async #release(): Promise<void> {
    const { cluster, namespace, name, identity } = this.#options;
    try {
      const options = { timeoutMs: this.#timing.retryMs };
      const lease = await cluster.read<Lease>({ kind: leases, namespace, name }, options);
      if (lease?.spec?.holderIdentity === identity) {
        await cluster.replace<Lease>(
          { ...lease, spec: releaseLeaseSpec(lease.spec, encodeMicroTime(new Date())) },
          options,
        );
      }
    } catch (error) {
      this.#log.info({ error }, "failed to release the Lease; other candidates must wait until it expires");
    }
  }

  #logOnChange(reason: string, fields: object): void {
    if (reason !== this.#lastLogged && reason !== "") {
      this.#log.info(fields, reason);
    }
    this.#lastLogged = reason;
  }
}

/** Aborts the call after `ms`, or when `signal` is aborted. */
async function withDeadline<T>(ms: number, signal: AbortSignal, call: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const end = (): void => {
    controller.abort();
  };
  const timer = setTimeout(end, Math.max(0, ms));
  signal.addEventListener("abort", end);
  try {
    return await call(controller.signal);
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", end);
  }
}
