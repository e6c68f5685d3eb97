/**
 * Metrics of the recovery points sent from this node. A guest's series are removed when the node stops sending its points.
 */
import type { RecoveryErrorReason } from "../../replication/core/journal/recovery-spec.ts";
import type { MetricsRegistry } from "../../platform/telemetry/metrics.ts";
import type { GuestRecovery } from "./courier-supervisor.ts";

/** Every reason has its series from the start, so that an alert sees it go from 0 to 1. */
const REASONS: Readonly<Record<RecoveryErrorReason, true>> = {
  VaultUnreachable: true,
  LinkTooSlow: true,
  VaultFull: true,
  Superseded: true,
  Refused: true,
  DiskReadFailed: true,
};

export class CourierMetrics {
  readonly #age;
  readonly #rpo;
  readonly #backlog;
  readonly #problem;
  readonly #requiredBandwidth;
  readonly #skew;
  readonly #comparedAt;
  readonly #mismatched;
  readonly #sentBytes;
  /** The byte count last reported by each guest's current courier. */
  readonly #lastSentBytes = new Map<string, number>();

  constructor(registry: MetricsRegistry) {
    const gauge = (name: string, help: string, ...labelNames: string[]) =>
      registry.gauge({ name, help, labelNames: ["guest", ...labelNames] });
    this.#age = gauge(
      "twinrun_recovery_point_age_seconds",
      "Age of the latest recovery point at the vault; absent while there is none.",
    );
    this.#rpo = gauge("twinrun_recovery_objective_seconds", "The RPO: the maximum age of the latest recovery point.");
    this.#backlog = gauge("twinrun_recovery_backlog_bytes", "Disk data of the VM that the vault has not received yet.");
    this.#problem = gauge(
      "twinrun_recovery_trouble",
      "1 for the reason why there is no newer point, 0 for the others.",
      "reason",
    );
    this.#requiredBandwidth = gauge(
      "twinrun_recovery_needed_bytes_per_second",
      "WAN bandwidth required to meet the RPO; absent while it is met.",
    );
    this.#skew = gauge("twinrun_recovery_clock_skew_seconds", "How far the vault's clock is ahead of this node's.");
    this.#comparedAt = gauge(
      "twinrun_recovery_compared_timestamp_seconds",
      "When this node last completed a pass of the scheduled comparison with the vault.",
    );
    this.#mismatched = gauge(
      "twinrun_recovery_mismatched_bytes",
      "Bytes in which the scheduled comparisons of this node found the vault to differ from the disks.",
    );
    this.#sentBytes = registry.counter({
      name: "twinrun_recovery_sent_bytes_total",
      help: "Bytes sent to the vault.",
      labelNames: ["guest"],
    });
  }

  set(recoveries: readonly GuestRecovery[]): void {
    for (const gauge of [
      this.#age,
      this.#rpo,
      this.#backlog,
      this.#problem,
      this.#requiredBandwidth,
      this.#skew,
      this.#comparedAt,
      this.#mismatched,
    ]) {
      gauge.remove({});
    }
    for (const recovery of recoveries) {
      this.#setOne(recovery);
      this.#setComparison(recovery);
    }
  }

  forget(guest: string): void {
    this.#lastSentBytes.delete(guest);
  }

  #setComparison({ guest, report: { comparison } }: GuestRecovery): void {
    if (comparison !== undefined) {
      this.#mismatched.set(comparison.mismatchedBytes, { guest });
      if (comparison.completedAtMs !== null) {
        this.#comparedAt.set(comparison.completedAtMs / 1000, { guest });
      }
    }
  }

  #setOne({ guest, spec, report }: GuestRecovery): void {
    const { ageSeconds, backlogBytes, sentBytes, neededMiBPerSecond, clockSkewMs, trouble: problem } = report;
    if (ageSeconds !== null) {
      this.#age.set(ageSeconds, { guest });
    }
    if (clockSkewMs !== null) {
      this.#skew.set(clockSkewMs / 1000, { guest });
    }
    if (neededMiBPerSecond !== undefined) {
      this.#requiredBandwidth.set(neededMiBPerSecond * 1024 * 1024, { guest });
    }
    this.#rpo.set(spec.objectiveSeconds, { guest });
    this.#backlog.set(backlogBytes, { guest });
    for (const reason of Object.keys(REASONS)) {
      this.#problem.set(problem?.reason === reason ? 1 : 0, { guest, reason });
    }
    const last = this.#lastSentBytes.get(guest) ?? 0;
    this.#sentBytes.add(sentBytes >= last ? sentBytes - last : sentBytes, { guest });
    this.#lastSentBytes.set(guest, sentBytes);
  }
}
