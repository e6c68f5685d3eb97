import { expect, test } from "@jest/globals";
import {
  buildProbeSample,
  buildProbedRound,
  slowedByDisk,
  timedOutSample,
} from "../../../test/fixtures/monitoring/probed-round.ts";
import { parsePrometheusText } from "../../../test/fixtures/monitoring/prometheus-text.ts";
import { ProbeMetrics } from "./probe-metrics.ts";

/** The series with the given prefix, without the prefix twinrun_ and the buckets, as `NAME LABELS VALUE`. */
const read = (metrics: ProbeMetrics, prefix = ""): readonly string[] =>
  [...parsePrometheusText(metrics.format()).values()]
    .flatMap(({ samples }) => samples)
    .filter(({ name }) => name.startsWith(`twinrun_${prefix}`) && !name.endsWith("_bucket"))
    .map(({ name, labels, value }) => `${name.slice("twinrun_".length)} ${Object.values(labels).join(" ")} ${value}`);

function recordSlowdown(): ProbeMetrics {
  const metrics = new ProbeMetrics();
  metrics.record(buildProbedRound([buildProbeSample(1_000), timedOutSample, buildProbeSample(2_000)]), slowedByDisk);
  return metrics;
}

test("successful requests are timed by phase, and failures are counted", () => {
  const metrics = recordSlowdown();
  expect(read(metrics, "probe_duration_seconds_sum")).toEqual([
    "probe_duration_seconds_sum shop orders web total 3",
    "probe_duration_seconds_sum shop orders web connect 0.75",
    "probe_duration_seconds_sum shop orders web processing 2.25",
  ]);
  expect(read(metrics, "probe_failures")).toEqual(["probe_failures_total shop orders web TimedOut 1"]);
});

test("success is that of the newest request, and is absent while the prober is gone", () => {
  const metrics = recordSlowdown();
  metrics.record(buildProbedRound([]), slowedByDisk);
  expect(read(metrics, "probe_success")).toEqual(["probe_success shop orders web 0"]);
  metrics.record(buildProbedRound([buildProbeSample(5)]), slowedByDisk);
  expect(read(metrics, "probe_success")).toEqual(["probe_success shop orders web 1"]);
  metrics.record({ ...buildProbedRound([]), probed: { problem: "the prober is gone" } }, slowedByDisk);
  expect(read(metrics, "probe_success")).toEqual([]);
});

test("a slowdown has its shares, the unexplained rest and its cause for as long as it lasts", () => {
  const metrics = recordSlowdown();
  expect(read(metrics, "slowdown")).toEqual([
    "slowdown_seconds shop orders web Disk 0.218",
    "slowdown_seconds shop orders web Unexplained 0.042",
    "slowdown_cause shop orders web Disk volume orders-data on node-a 1",
  ]);
  expect(read(metrics)).toEqual(
    expect.arrayContaining([
      "probe_state shop orders web Slow 1",
      "probe_state shop orders web Met 0",
      "probe_objective_seconds shop orders web 0.15",
      "dependency_state shop orders ProtectedVM db Met 1",
    ]),
  );
  metrics.record(buildProbedRound([]), {
    ...slowedByDisk,
    slowdown: { ...slowedByDisk.slowdown, until: slowedByDisk.at },
  });
  expect(read(metrics, "slowdown")).toEqual([]);
});

test("the series of a removed probe and of a deleted guest end, and those of a namesake stay", () => {
  const metrics = recordSlowdown();
  metrics.record(buildProbedRound([buildProbeSample(5)], [{ name: "constructor", port: 22 }]), slowedByDisk);
  expect(read(metrics).filter((line) => line.includes(" web "))).toEqual([]);
  metrics.record({ ...buildProbedRound([buildProbeSample(5)]), namespace: "blog" }, slowedByDisk);
  metrics.forget("shop", "orders");
  expect(new Set(read(metrics).map((line) => line.split(" ")[1]))).toEqual(new Set(["blog"]));
});

test("a request that is pending for several rounds is counted once, with its result", () => {
  const metrics = new ProbeMetrics();
  metrics.record(buildProbedRound([{ ...buildProbeSample(1_000), isPending: true }]), slowedByDisk);
  expect(read(metrics, "probe_success")).toEqual([]);
  metrics.record(buildProbedRound([{ ...timedOutSample, isPending: true }]), slowedByDisk);
  expect(read(metrics, "probe_success")).toEqual(["probe_success shop orders web 0"]);
  metrics.record(buildProbedRound([buildProbeSample(8_000)]), slowedByDisk);
  expect(read(metrics, "probe_duration_seconds_sum")).toContain("probe_duration_seconds_sum shop orders web total 8");
  expect(read(metrics, "probe_failures")).toEqual([]);
});
