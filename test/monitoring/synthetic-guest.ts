/**
 * A guest with synthetic stats, for tests of the monitor's rules. Tests specify only the differences from a healthy state.
 */
import { monitoring } from "../../src/api/monitoring.ts";
import { type MonitoringStatus, monitoringStatus, type Slowdown } from "../../src/api/monitoring-status.ts";
import type { ProbeSample } from "../../src/monitoring/api/prober-protocol.ts";
import { type MonitorEffect, resumeMonitor, stepMonitor } from "../../src/monitoring/core/slowdown/guest-monitor.ts";
import {
  type MeasuredSide,
  type MonitoringRound,
  ROUND_MS,
} from "../../src/monitoring/core/slowdown/monitoring-round.ts";
import { present } from "../../src/lib/assert.ts";

/**
 * A request takes 40 ms: 1 network, 14 buffered, three disk requests of 3, and 16 of computing. Thread values are fractions.
 */
const HEALTHY = {
  /** Latency of each request, or of the five requests of a round; undefined is a refused one. */
  latencyMs: 40 as number | readonly (number | undefined)[],
  roundTripsCount: 1,
  serviceMs: 2,
  pathMs: 1,
  holdMs: 14,
  requestsPerSecond: 10,
  diskMs: 3,
  standbyDiskMs: 2,
  vcpuRun: 0.2,
  vcpuWait: 0.01,
  mainLoopWait: 0.002,
  engineWait: 0.002,
  standbyEngineWait: 0.002,
  throttled: 0,
  stopMs: 2,
  copyMs: 2,
  acknowledgeMs: 8,
  pagesCount: 200,
  rttMs: 0.5,
  resyncsCount: 0,
  runningCount: 1,
  pressure: 0.02,
  standbyPressure: 0.02,
  proberWait: 0,
  node: "node-a",
  instance: "first",
  isInSync: true,
};

export type Conditions = Partial<typeof HEALTHY>;
export type Alter = (round: MonitoringRound) => MonitoringRound;

export const START_MS = Date.parse("2026-03-02T10:40:00Z");
const THREAD_RUN = 0.04;

type GuestOptions = {
  readonly name?: string;
  readonly mode?: MonitoringRound["mode"];
  readonly objective?: { readonly latencyMs: number; readonly percent?: number };
  readonly dependsOn?: readonly ({ protectedVm: string } | { service: string })[];
  /** Changes every round. */
  readonly alter?: Alter;
};

export class SyntheticGuest {
  readonly effects: MonitorEffect[] = [];
  monitor = resumeMonitor(undefined);
  atMs = START_MS;
  readonly #options: GuestOptions;
  readonly #spec: MonitoringRound["spec"];
  readonly #totals = new Map<string, number>();
  #status: MonitoringStatus | undefined;

  constructor(options: GuestOptions = {}) {
    this.#options = options;
    const { objective, dependsOn } = options;
    this.#spec = monitoring.parse({ probes: [{ name: "shop", port: 80, objective }], dependsOn });
  }

  /** Throws if the API server would refuse the status. */
  get status(): MonitoringStatus {
    return monitoringStatus.parse(this.#status);
  }

  get slowdown(): Slowdown {
    return present(this.status.slowdown, "a slowdown");
  }

  get state(): string | undefined {
    return this.status.probes[0]?.state;
  }

  get tags(): readonly string[] {
    return this.effects.map(({ tag }) => tag);
  }

  run(seconds: number, conditions: Conditions = {}, alter: Alter = (round) => round): this {
    for (let passedMs = 0; passedMs < 1_000 * seconds; passedMs += ROUND_MS) {
      this.atMs += ROUND_MS;
      const round = alter(this.#createRound({ ...HEALTHY, ...conditions }));
      const step = stepMonitor(this.monitor, this.#options.alter?.(round) ?? round);
      this.monitor = step.monitor;
      this.#status = step.status;
      this.effects.push(...step.effects);
    }
    return this;
  }

  changeLeader(): this {
    this.monitor = resumeMonitor(this.status);
    return this;
  }

  #createRound(now: typeof HEALTHY): MonitoringRound {
    const { name = "orders", mode = "FaultTolerant" } = this.#options;
    const probes = { shop: createSamples(now.latencyMs, now.roundTripsCount) };
    const own = { waitMs: now.proberWait * ROUND_MS, runMs: 10, sinceMs: ROUND_MS };
    return {
      atMs: this.atMs,
      namespace: "shop",
      name,
      mode,
      spec: this.#spec,
      probed: { probes, services: { payments: createSamples(now.serviceMs, 1) }, pathMs: [now.pathMs], own },
      primary: this.#createSide("primary", now),
      standby: this.#createSide("standby", now),
      isInSync: now.isInSync,
      dependencies: {},
      changes: [],
    };
  }

  #createSide(role: "primary" | "standby", now: typeof HEALTHY): MeasuredSide {
    const grow = (name: string, perSecond: number): number => {
      const key = `${now.instance} ${role} ${name}`;
      const total = (this.#totals.get(key) ?? 0) + (perSecond * ROUND_MS) / 1_000;
      this.#totals.set(key, total);
      return total;
    };
    const thread = (name: string, run: number, wait: number): { runMs: number; waitMs: number } => ({
      runMs: grow(`${name} run`, 1_000 * run),
      waitMs: grow(`${name} wait`, 1_000 * wait),
    });
    const timed = (name: string, ms: number, times = 1): { count: number; ms: number } => ({
      count: grow(`${name} count`, times * now.requestsPerSecond),
      ms: grow(`${name} ms`, times * now.requestsPerSecond * ms),
    });
    const other = now.node === "node-a" ? "node-b" : "node-a";
    const own =
      role === "primary"
        ? now
        : { node: other, pressure: now.standbyPressure, engineWait: now.standbyEngineWait, diskMs: now.standbyDiskMs };
    const phasesMs = {
      pause: now.stopMs + now.copyMs,
      stop: now.stopMs,
      copy: now.copyMs,
      acknowledge: now.acknowledgeMs,
    };
    const held = {
      hold: timed("hold", now.holdMs),
      checkpoints: {
        count: grow("checkpoints", now.requestsPerSecond),
        dirtyPagesCount: grow("pages", now.requestsPerSecond * now.pagesCount),
        sentBytes: 0,
        phases: Object.fromEntries(Object.entries(phasesMs).map(([phase, ms]) => [phase, timed(phase, ms)])),
      },
    };
    return {
      node: {
        node: own.node,
        atMs: this.atMs - START_MS,
        coresCount: 4,
        runningCount: role === "primary" ? now.runningCount : 0,
        pressure: { cpuMs: grow("pressure", 1_000 * own.pressure), ioMs: 0, memoryMs: 0 },
        resyncs: { count: role === "primary" ? now.resyncsCount : 0, sentBytes: 0 },
      },
      side: {
        guest: "orders",
        instance: now.instance,
        role,
        state: "protected",
        vcpus: { ...thread("vcpus", now.vcpuRun, now.vcpuWait), count: 1 },
        mainLoop: thread("main loop", THREAD_RUN, now.mainLoopWait),
        engine: thread("engine", THREAD_RUN, own.engineWait),
        limit: { throttledMs: grow("throttled", 1_000 * now.throttled) },
        disks: [{ id: "disk0", ...timed("disk", own.diskMs, 3) }],
        packetsCount: grow("packets", 2 * now.requestsPerSecond),
        links: [{ name: "replication", carriesData: true, rttMs: now.rttMs }],
        ...(this.#options.mode === "HighAvailability" ? {} : held),
      },
      volumes: { disk0: `${this.#options.name ?? "orders"}-data` },
    };
  }
}

function createSamples(latencyMs: (typeof HEALTHY)["latencyMs"], roundTripsCount: number): readonly ProbeSample[] {
  const times = typeof latencyMs === "number" ? Array.from({ length: 5 }, () => latencyMs) : latencyMs;
  const failure = { code: "Refused", message: "port 80 refuses connections; start the service" } as const;
  return times.map((ms, index) => ({
    ageMs: Math.max(0, ROUND_MS - 1_000 * index - (ms ?? 1)),
    ms: ms ?? 1,
    phases: {},
    roundTripsCount,
    ...(ms === undefined ? { failure } : {}),
  }));
}
