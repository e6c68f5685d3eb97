/** Prober: probes the assigned targets, and buffers samples until the next request (monitoring/api/prober-protocol.ts). */
import type { ProbeSpec } from "../../api/monitoring.ts";
import { PATH_PORT, type ProbeAssignment, type ProbeResults } from "../api/prober-protocol.ts";
import { type Log, silentLog } from "../../platform/telemetry/log.ts";
import { decideAddressRefusal } from "./address-guard.ts";
import { ProberSchedstat } from "./prober-schedstat.ts";
import { PathTarget } from "./path-target.ts";
import { RunningProbe, type ProbeTiming } from "./running-probe.ts";
import { SecretFiles } from "./secret-files.ts";
import { ProbeScheduler } from "./probe-scheduler.ts";

type ProberTiming = ProbeTiming & {
  /** Probing stops after this long without an assignment. */
  readonly assignmentTtlMs: number;
};

export type ProberOptions = {
  /** Holds SECRET/username and SECRET/password. */
  readonly credentialsDirectory?: string | undefined;
  readonly log?: Log;
  /** For tests, whose servers are on this machine. Production code never sets this option or the following ones. */
  readonly allowsLoopback?: boolean;
  readonly timing?: Partial<ProberTiming>;
  readonly pathPort?: number;
};

const TIMING: ProberTiming = {
  everyMs: 1_000,
  timeoutMs: 10_000,
  hangingMs: 3_000,
  loginBackoffMs: 60_000,
  assignmentTtlMs: 30_000,
};
const REQUESTS_PER_SECRET_READ = 10;

/** `key` has all fields of the assignment's entry. */
type Running<Target> = { readonly key: string; readonly target: Target; readonly unschedule: () => void };

export class Prober {
  readonly #options: ProberOptions;
  readonly #timing: ProberTiming;
  readonly #scheduler: ProbeScheduler;
  readonly #secrets: SecretFiles;
  readonly #schedstat = new ProberSchedstat();
  readonly #targets = new Map<string, Running<RunningProbe>>();
  readonly #paths = new Map<string, Running<PathTarget>>();
  #assignment: ProbeAssignment | undefined;
  #expiry: NodeJS.Timeout | undefined;

  constructor(options: ProberOptions = {}) {
    this.#options = options;
    this.#timing = { ...TIMING, ...options.timing };
    this.#scheduler = new ProbeScheduler(this.#timing.everyMs);
    this.#secrets = new SecretFiles(options.credentialsDirectory, REQUESTS_PER_SECRET_READ * this.#timing.everyMs);
  }

  /**
   * Replaces the assignment, and returns the samples of its targets since the last call; a new target has none yet. The
   * assignment must not be mutated afterwards, because it is compared by identity.
   */
  round(assignment: ProbeAssignment): ProbeResults {
    if (assignment !== this.#assignment) {
      this.#apply(assignment);
    }
    clearTimeout(this.#expiry);
    this.#expiry = setTimeout(() => {
      (this.#options.log ?? silentLog).warn(
        {},
        "no assignment received from the operator: probing stops until the next one",
      );
      this.close();
    }, this.#timing.assignmentTtlMs);
    const nowMs = performance.now();
    return {
      targets: [...this.#targets].map(([id, { target }]) => ({ id, samples: target.takeSamples(nowMs) })),
      paths: [...this.#paths].map(([address, { target }]) => ({ address, roundTripsMs: target.takeRoundTrips() })),
      own: this.#schedstat.take(),
    };
  }

  /** Stops probing and closes all connections. A later assignment restarts it. */
  close(): void {
    clearTimeout(this.#expiry);
    this.#apply({ targets: [], paths: [] });
  }

  #apply(assignment: ProbeAssignment): void {
    this.#assignment = assignment;
    const targets = new Map(assignment.targets.map((target) => [target.id, target]));
    replaceChanged(this.#targets, targets, ({ address, probe }) => this.#startTarget(address, probe));
    const paths = assignment.paths.filter((address) => this.#decideRefusal(address) === undefined);
    replaceChanged(this.#paths, new Map(paths.map((address) => [address, address])), (address) => {
      const target = new PathTarget(
        { host: address, port: this.#options.pathPort ?? PATH_PORT },
        this.#timing.timeoutMs,
      );
      return { target, unschedule: this.#scheduler.add(target, address) };
    });
    this.#secrets.retainOnly(new Set([...this.#targets.values()].map(({ target }) => target.secretName)));
  }

  #startTarget(address: string, probe: ProbeSpec): Omit<Running<RunningProbe>, "key"> {
    const refusal = this.#decideRefusal(address);
    const target = new RunningProbe({ address, probe, refusal, secrets: this.#secrets, timing: this.#timing });
    return { target, unschedule: this.#scheduler.add(target, address) };
  }

  #decideRefusal(address: string): string | undefined {
    return decideAddressRefusal(address, this.#options.allowsLoopback ?? false);
  }
}

function replaceChanged<Entry, Target extends { close(): void }>(
  running: Map<string, Running<Target>>,
  desired: ReadonlyMap<string, Entry>,
  start: (entry: Entry) => Omit<Running<Target>, "key">,
): void {
  for (const [name, { key, target, unschedule }] of running) {
    if (key !== JSON.stringify(desired.get(name))) {
      unschedule();
      target.close();
      running.delete(name);
    }
  }
  for (const [name, entry] of desired) {
    if (!running.has(name)) {
      running.set(name, { ...start(entry), key: JSON.stringify(entry) });
    }
  }
}
