/** The figures of the layers for Prometheus. Counters go on over new engines and QEMUs, and begin anew with the agent. */
import { type SideStats } from "../api/node-stats.ts";
import { type MetricLabels, MetricsRegistry } from "../../platform/telemetry/metrics.ts";

export type LayerTotals = Pick<SideStats, "guest" | "instance" | "vcpus" | "limit" | "disks">;

export class LayerMetrics {
  readonly #registry = new MetricsRegistry();
  readonly #vcpu = this.#registry.counter({
    name: "twinrun_guest_vcpu_seconds_total",
    help: "Time for which the guest's virtual processors ran, or were ready and waited for a processor of the node.",
    labelNames: ["guest", "state"],
  });
  readonly #throttled = this.#registry.counter({
    name: "twinrun_guest_vcpu_throttled_seconds_total",
    help: "Time for which the limit on the processors of the guest's QEMU was used up.",
    labelNames: ["guest"],
  });
  readonly #diskSeconds = this.#registry.counter({
    name: "twinrun_guest_disk_seconds_total",
    help: "Time that the disk's requests took: the guest's where it runs, the engine's at a standby.",
    labelNames: ["guest", "disk"],
  });
  readonly #diskRequests = this.#registry.counter({
    name: "twinrun_guest_disk_requests_total",
    help: "Requests that the disk has answered, flushes included.",
    labelNames: ["guest", "disk"],
  });
  readonly #pressure = this.#registry.gauge({
    name: "twinrun_node_pressure_ratio",
    help: "Share of the last minute in which some task of the node waited for the resource, 0 to 1.",
    labelNames: ["resource"],
  });
  /** The totals that were counted last, by guest and series. */
  readonly #counted = new Map<string, { readonly instance: string; readonly totals: Map<string, number> }>();

  /** A total counts from the first time it is seen, because a QEMU that outlives its engine brings along what was counted before. */
  take({ guest, instance, vcpus, limit, disks = [] }: LayerTotals): void {
    const known = this.#counted.get(guest);
    const totals = known?.instance === instance ? known.totals : new Map<string, number>();
    this.#counted.set(guest, { instance, totals });
    const count = (counter: Counted, labels: MetricLabels, total: number): void => {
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

  write(pressures: readonly { readonly resource: string; readonly ratio: number }[]): string {
    for (const { resource, ratio } of pressures) {
      this.#pressure.set(ratio, { resource });
    }
    return this.#registry.write();
  }
}

type Counted = ReturnType<MetricsRegistry["counter"]>;
