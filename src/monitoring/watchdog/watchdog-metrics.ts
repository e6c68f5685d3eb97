/** The watchdog's own Prometheus metrics. */
import type { WatchState } from "./core/watch-state.ts";
import { MetricsRegistry } from "../../platform/telemetry/metrics.ts";

export class WatchdogMetrics {
  readonly #registry = new MetricsRegistry();
  readonly #lastSeen = this.#registry.gauge({
    name: "twinrun_watchdog_last_heard_timestamp_seconds",
    help: "Unix time of the last report from an agent (node/NAME), the operator or the monitoring; absent before the first.",
    labelNames: ["source"],
  });
  readonly #incidents = this.#registry.gauge({
    name: "twinrun_watchdog_incidents",
    help: "Incidents that are open.",
    labelNames: ["severity"],
  });
  readonly #notifications = this.#registry.counter({
    name: "twinrun_watchdog_notifications_total",
    help: "Messages to Alertmanagers or the webhook, by whether they were accepted.",
    labelNames: ["result"],
  });
  readonly #heartbeats = this.#registry.counter({
    name: "twinrun_watchdog_outside_heartbeats_total",
    help: "Heartbeats to the external service, by whether it responded.",
    labelNames: ["result"],
  });

  constructor() {
    for (const result of ["taken", "failed"]) {
      this.#notifications.add(0, { result });
      this.#heartbeats.add(0, { result });
    }
  }

  recordDelivery({
    acceptedBy,
    problems,
  }: {
    readonly acceptedBy: readonly string[];
    readonly problems: readonly string[];
  }): void {
    this.#notifications.add(acceptedBy.length, { result: "taken" });
    this.#notifications.add(problems.length, { result: "failed" });
  }

  recordHeartbeat(isSuccess: boolean): void {
    this.#heartbeats.add(1, { result: isSuccess ? "taken" : "failed" });
  }

  format({ sources, incidents }: WatchState): string {
    this.#lastSeen.remove({});
    for (const { name, news: report, heardAtMs } of sources) {
      if (report !== undefined) {
        this.#lastSeen.set(Math.round(heardAtMs / 1_000), { source: name });
      }
    }
    const open = incidents.filter(({ openedAtMs }) => openedAtMs !== undefined);
    for (const severity of ["warning", "critical"]) {
      this.#incidents.set(open.filter((incident) => incident.severity === severity).length, { severity });
    }
    return this.#registry.write();
  }
}
