/** Supervises one guest's courier process while its recovery points are sent from this node. */
import { decideRestart, freshHistory } from "../../replication/core/engine-restart.ts";
import type {
  CourierConfig,
  CourierReport,
  FromCourier,
  Supersession,
  ToCourier,
} from "../../replication/core/journal/recovery-spec.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { HelperProcess, type EngineProgram } from "../../platform/linux/helper-process.ts";
import type { SnapshotProgress } from "../../replication/core/journal/snapshot-task.ts";

type CourierProcess = HelperProcess<ToCourier, FromCourier>;

export const COURIER_MARKER = "TWINRUN_COURIER";

export type CourierRunnerOptions = {
  readonly config: CourierConfig;
  /** A courier is started like an engine, with main/courier.ts as its module. */
  readonly program: EngineProgram;
  readonly runDirectory: string;
  readonly onReport: () => void;
  readonly onSuperseded: (supersession: Supersession) => void;
  /** Called when a failback has restored the disks and the vault has confirmed it, so the guest may run here. */
  readonly onFailbackComplete?: (() => void) | undefined;
  readonly onRestoreProgress?: ((progress: SnapshotProgress) => void) | undefined;
  readonly log: Log;
};

const FORK_RETRY_MS = 5_000;
/** A courier reports at least every 5 s. After this long without a report it is considered hung. */
const REPORT_TIMEOUT_MS = 30_000;

export class CourierRunner {
  readonly #options: CourierRunnerOptions;
  #config: CourierConfig;
  #courier: CourierProcess | undefined;
  #report: CourierReport | undefined;
  #reportedAtMs = 0;
  #isSending = false;
  #bytesPerSecond: number | undefined;
  #history = freshHistory;
  #restartTimer: NodeJS.Timeout | undefined;

  constructor(options: CourierRunnerOptions) {
    this.#options = options;
    this.#config = options.config;
    this.#start();
  }

  get pid(): number | null {
    return this.#courier?.pid ?? null;
  }

  /** Whether the courier has something to send now. */
  get isSending(): boolean {
    return this.#isSending;
  }

  /** Recomputed on each read, because the latest point ages even while no courier runs. */
  get report(): CourierReport | undefined {
    const sinceMs = monotonicMs() - this.#reportedAtMs;
    const { ageSeconds = null } = this.#report ?? {};
    return this.#report === undefined
      ? undefined
      : { ...this.#report, ageSeconds: ageSeconds === null ? null : ageSeconds + Math.round(sinceMs / 100) / 10 };
  }

  configure(config: CourierConfig): void {
    if (JSON.stringify(config) !== JSON.stringify(this.#config)) {
      this.#config = config;
      this.#courier?.send({ tag: "configure", config });
    }
  }

  /** Sets the courier's bandwidth limit; undefined means unlimited. */
  setShare(bytesPerSecond: number | undefined): void {
    if (bytesPerSecond !== this.#bytesPerSecond) {
      this.#bytesPerSecond = bytesPerSecond;
      this.#courier?.send({ tag: "share", bytesPerSecond: bytesPerSecond ?? null });
    }
  }

  /** Requests a snapshot for a recovery point now, together with the other guests of the group. */
  cutWithGroup(): void {
    this.#courier?.send({ tag: "cutWithGroup" });
  }

  /** Kills a hung courier. Call every few seconds. */
  check(): void {
    if (this.#courier !== undefined && this.#courier.silentMs > REPORT_TIMEOUT_MS) {
      this.#options.log.error({ pid: this.#courier.pid }, "the DR sender is unresponsive; killing it");
      this.#courier.kill();
    }
  }

  stop(): void {
    clearTimeout(this.#restartTimer);
    const courier = this.#courier;
    this.#courier = undefined;
    courier?.kill();
  }

  #start(): void {
    const { program, runDirectory, log } = this.#options;
    let courier: CourierProcess;
    try {
      courier = new HelperProcess(program, COURIER_MARKER, runDirectory);
    } catch (error) {
      log.error({ error }, "cannot start a DR sender"); // The host has no memory for another process.
      this.#startLater(FORK_RETRY_MS);
      return;
    }
    this.#courier = courier;
    courier.onMessage = (message) => {
      if (courier !== this.#courier) {
        return;
      }
      if (message.tag === "superseded") {
        const { generation, by, reason, at, isPlanned } = message;
        this.#options.onSuperseded({ generation, by, reason, at, isPlanned });
        return;
      }
      if (message.tag === "returned") {
        this.#options.onFailbackComplete?.();
        return;
      }
      if (message.tag === "restoreProgress") {
        this.#options.onRestoreProgress?.(message.progress);
        return;
      }
      this.#report = message.report;
      this.#reportedAtMs = monotonicMs();
      this.#isSending = message.isSending;
      this.#options.onReport();
    };
    courier.onExit = (uptimeMs, exitReason) => {
      if (courier === this.#courier) {
        this.#onExit(uptimeMs, exitReason);
      }
    };
    courier.send({ tag: "configure", config: this.#config });
    courier.send({ tag: "share", bytesPerSecond: this.#bytesPerSecond ?? null });
    log.info({ pid: courier.pid }, "started a DR sender");
  }

  #onExit(uptimeMs: number, exitReason: string): void {
    this.#courier = undefined;
    this.#isSending = false;
    this.#options.log.error({ livedMs: uptimeMs }, `the DR sender exited with ${exitReason}; restarting it`);
    const decision = decideRestart({ reason: undefined, uptimeMs }, this.#history);
    if (decision.tag === "restart") {
      this.#history = decision.history;
      this.#startLater(decision.afterMs);
    }
  }

  #startLater(afterMs: number): void {
    this.#restartTimer = setTimeout(() => this.#start(), afterMs);
  }
}
