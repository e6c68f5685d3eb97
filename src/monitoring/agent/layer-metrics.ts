/**
 * Prometheus metrics of the layers. Counters continue across engine and QEMU restarts, and reset when the agent restarts.
 */
import type { SideStats } from "../api/node-stats.ts";
import { type MetricLabels, MetricsRegistry } from "../../platform/telemetry/metrics.ts";

export type LayerTotals = Pick<SideStats, "guest" | "instance" | "vcpus" | "limit" | "disks">;

export class LayerMetrics {
  readonly #registry = new MetricsRegistry();
  readonly #vcpu = this.#registry.counter({
    name: "twinrun_guest_vcpu_seconds_total",
    help: "Time that the VM's vCPUs spent running, or runnable and waiting for a CPU of the node.",
    labelNames: ["guest", "state"],
  });
  readonly #throttled = this.#registry.counter({
    name: "twinrun_guest_vcpu_throttled_seconds_total",
    help: "Time that the VM's QEMU was throttled by its CPU limit.",
    labelNames: ["guest"],
  });
  readonly #diskSeconds = this.#registry.counter({
    name: "twinrun_guest_disk_seconds_total",
    help: "Time spent on disk requests: those of the VM on the primary, those of the engine on the standby.",
    labelNames: ["guest", "disk"],
  });
  readonly #diskRequests = this.#registry.counter({
    name: "twinrun_guest_disk_requests_total",
    help: "Completed disk requests, including flushes.",
    labelNames: ["guest", "disk"],
  });
  readonly #pressure = this.#registry.gauge({
    name: "twinrun_node_pressure_ratio",
    help: "Share of the last minute in which some task of the node waited for the resource, 0 to 1.",
    labelNames: ["resource"],
  });
  /** The totals that were counted last, by guest and series. */
  readonly #counted = new Map<string, { readonly instance: string; readonly totals: Map<string, number> }>();

  /**
   * The first value of a total is only a baseline, because a QEMU that outlives its engine reports what was already counted.
   */
  record({ guest, instance, vcpus, limit, disks = [] }: LayerTotals): void {
    const known = this.#counted.get(guest);
    const totals = known?.instance === instance ? known.totals : new Map<string, number>();
    this.#counted.set(guest, { instance, totals });
    const count = (counter: Counter, labels: MetricLabels, total: number): void => {
      const series = [counter.name, ...Object.values(labels)].join(" ");
      counter.add(Math.max(0, total - (totals.get(series) ?? total)), { guest, ...labels });
      totals.set(series, total);
    };
    if (vcpus !== undefined) {
      count(this.#vcpu, { state: "running" }, vcpus.runMs / 1000);
      count(this.#vcpu, { state: "waiting" }, vcpus.waitMs / 1000);
    }
    if (limit !== undefined) {
      count(this.#throttled, {}, limit.throttledMs / 1000);
    }
    for (const disk of disks) {
      count(this.#diskSeconds, { disk: disk.id }, disk.ms / 1000);
      count(this.#diskRequests, { disk: disk.id }, disk.count);
    }
  }

  forget(guest: string): void {
    this.#registry.remove({ guest });
    this.#counted.delete(guest);
  }

  format(pressures: readonly { readonly resource: string; readonly ratio: number }[]): string {
    for (const { resource, ratio } of pressures) {
      this.#pressure.set(ratio, { resource });
    }
    return this.#registry.write();
  }
}

type Counter = ReturnType<MetricsRegistry["counter"]>;
