/**
 * The probes' samples as cumulative histograms, in the JSON encoding of OTLP. Its integers of 64 bits are decimal strings, and the
 * count of a bucket does not include those of the buckets below.
 */
import type { MonitoringRound } from "../core/slowdown/monitoring-round.ts";
import { mapSampleToOtlp, type OtlpAttributes, type OtlpInstrument } from "./otlp-names.ts";

type Point = {
  readonly instrument: OtlpInstrument;
  readonly attributes: OtlpAttributes;
  readonly startMs: number;
  readonly counts: number[];
  sumSeconds: number;
};

/** The points of one probe by their attributes. */
type ProbePoints = Map<string, Point>;

const CUMULATIVE = 2;

export class OtlpHistograms {
  /** By guest, and by the probe's spec as JSON: a probe that is edited or removed loses its points. */
  readonly #guests = new Map<string, ReadonlyMap<string, ProbePoints>>();

  record(round: MonitoringRound): void {
    const { namespace, name, spec, probed, atMs } = round;
    const before = this.#guests.get(`${namespace}/${name}`);
    const samples = new Map(Object.entries("problem" in probed ? {} : probed.probes));
    const probes = (spec.probes ?? []).map((probe) => {
      const key = JSON.stringify(probe);
      const points = before?.get(key) ?? new Map<string, Point>();
      for (const sample of samples.get(probe.name)?.filter(({ isPending }) => isPending !== true) ?? []) {
        const mapping = mapSampleToOtlp(round, probe, sample);
        observe(points, { ...mapping, startMs: atMs - sample.ageMs }, sample.ms / 1_000);
      }
      return [key, points] as const;
    });
    this.#guests.set(`${namespace}/${name}`, new Map(probes));
  }

  forget(namespace: string, name: string): void {
    this.#guests.delete(`${namespace}/${name}`);
  }

  /** An ExportMetricsServiceRequest; undefined while there are no points. */
  encode(resource: OtlpAttributes, nowMs: number): object | undefined {
    const points = [...this.#guests.values()].flatMap((probes) =>
      [...probes.values()].flatMap((own) => [...own.values()]),
    );
    const metrics = [...Map.groupBy(points, ({ instrument }) => instrument)].map(([{ name, description }, own]) => ({
      name,
      description,
      unit: "s",
      histogram: { aggregationTemporality: CUMULATIVE, dataPoints: own.map((point) => encodePoint(point, nowMs)) },
    }));
    const scopeMetrics = [{ scope: { name: "twinrun.dev/prober" }, metrics }];
    return points.length === 0
      ? undefined
      : { resourceMetrics: [{ resource: { attributes: encodeAttributes(resource) }, scopeMetrics }] };
  }
}

function observe(points: ProbePoints, first: Omit<Point, "counts" | "sumSeconds">, seconds: number): void {
  const { bounds } = first.instrument;
  const key = JSON.stringify(first.attributes);
  const point = points.get(key) ?? { ...first, counts: [...bounds.map(() => 0), 0], sumSeconds: 0 };
  const bucket = bounds.filter((bound) => bound < seconds).length;
  point.counts[bucket] = (point.counts[bucket] ?? 0) + 1;
  point.sumSeconds += seconds;
  points.set(key, point);
}

const encodePoint = ({ instrument, attributes, startMs, counts, sumSeconds }: Point, nowMs: number): object => ({
  attributes: encodeAttributes(attributes),
  startTimeUnixNano: encodeNanoseconds(startMs),
  timeUnixNano: encodeNanoseconds(nowMs),
  count: String(counts.reduce((sum, count) => sum + count, 0)),
  sum: sumSeconds,
  bucketCounts: counts.map(String),
  explicitBounds: instrument.bounds,
});

const encodeNanoseconds = (ms: number): string => String(BigInt(Math.floor(ms)) * 1_000_000n);

const encodeAttributes = (attributes: OtlpAttributes): readonly object[] =>
  Object.entries(attributes).map(([key, value]) => ({
    key,
    value: typeof value === "string" ? { stringValue: value } : { intValue: String(value) },
  }));
