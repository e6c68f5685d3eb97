/** Prometheus metrics of a node's hardware. All are gauges of the last reading, so a part that is gone leaves no series. */
import type { HardwareFault } from "../../api/hardware-fault.ts";
import { sumTally } from "./core/error-tally.ts";
import type { HardwareState } from "./core/hardware-state.ts";
import type { PartReading } from "./core/part-readings.ts";
import { MetricsRegistry } from "../../platform/telemetry/metrics.ts";

export type HardwareStats = {
  readonly sources: Readonly<Record<string, { readonly measured: number; readonly notMeasured: number }>>;
  readonly faults: readonly HardwareFault[];
  readonly state: HardwareState;
  readonly readings: readonly PartReading[];
};

export function formatHardwareMetrics({ sources, faults, state, readings }: HardwareStats): string {
  const registry = new MetricsRegistry();
  const gauge = (name: string, help: string, ...labelNames: readonly string[]) =>
    registry.gauge({ name, help, labelNames });
  const parts = gauge(
    "twinrun_hardware_parts",
    "Parts that Linux lists, by whether they respond.",
    "source",
    "measured",
  );
  for (const [source, { measured, notMeasured }] of Object.entries(sources)) {
    parts.set(measured, { source, measured: "true" });
    parts.set(notMeasured, { source, measured: "false" });
  }
  const faulty = gauge("twinrun_hardware_fault", "1 for each faulty part.", "part", "code", "predicts_loss");
  for (const { part, code, predictsLoss } of faults) {
    faulty.set(1, { part, code, predicts_loss: String(predictsLoss) });
  }
  const errors = gauge("twinrun_hardware_recent_errors", "Errors of a part within its window.", "part", "counter");
  for (const { part, tallies } of state) {
    for (const [counter, tally] of Object.entries(tallies)) {
      errors.set(sumTally(tally), { part, counter });
    }
  }
  const temperatures = gauge(
    "twinrun_hardware_temperature_celsius",
    "Temperature of each sensor that has a critical limit.",
    "part",
  );
  const fans = gauge("twinrun_hardware_fan_rpm", "Fan speed in revolutions per minute.", "part");
  for (const reading of readings) {
    if (reading.kind === "temperature" && reading.celsius !== undefined) {
      temperatures.set(reading.celsius, { part: reading.part });
    } else if (reading.kind === "fan" && reading.rpm !== undefined) {
      fans.set(reading.rpm, { part: reading.part });
    }
  }
  return registry.write();
}
