/** Prometheus metrics of the probes. Only the leader collects rounds, so only the leader has these series. */
import type { ProbeSpec } from "../../api/monitoring.ts";
import type { MonitoringStatus, ProbeStatus, Slowdown } from "../../api/monitoring-status.ts";
import { PROBE_PHASES, type ProbeSample } from "../api/prober-protocol.ts";
import type { MonitoringRound } from "../core/slowdown/monitoring-round.ts";
import { type Gauge, type MetricLabels, MetricsRegistry } from "../../platform/telemetry/metrics.ts";
import type { OtlpExporter } from "./otlp-exporter.ts";

/** The newest findings of a guest. */
type RecordedGuest = {
  readonly labels: { readonly namespace: string; readonly name: string };
  readonly probes: readonly ProbeSpec[];
  readonly status: MonitoringStatus;
  /** Success of each probe's last request; an unmeasured probe is absent. */
  readonly successes: ReadonlyMap<string, boolean>;
};

const BOUNDS = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10];
const STATES: readonly ProbeStatus["state"][] = ["Met", "Slow", "Failing", "Unknown"];
const PROBE_LABELS = ["namespace", "name", "probe"];

export class ProbeMetrics {
  readonly #registry = new MetricsRegistry();
  readonly #duration = this.#registry.histogram({
    name: "twinrun_probe_duration_seconds",
    help: "Duration of successful requests: overall (phase total), and in the phases that add up to it.",
    labelNames: [...PROBE_LABELS, "phase"],
    bounds: BOUNDS,
  });
  readonly #failures = this.#registry.counter({
    name: "twinrun_probe_failures_total",
    help: "Requests that got a wrong response or none.",
    labelNames: [...PROBE_LABELS, "code"],
  });
  readonly #guests = new Map<string, RecordedGuest>();
  readonly #otlp: OtlpExporter | undefined;

  /** With an exporter, the samples also go out under OpenTelemetry's names. */
  constructor(otlp?: OtlpExporter) {
    this.#otlp = otlp;
  }

  /**
   * Counts the round's samples, and stores `status` as the guest's findings. A probe removed from the spec loses its series.
   */
  record(round: MonitoringRound, status: MonitoringStatus): void {
    this.#otlp?.histograms.record(round);
    const {
      namespace,
      name,
      spec: { probes = [] },
    } = round;
    const labels = { namespace, name };
    const before = this.#guests.get(`${namespace}/${name}`);
    for (const gone of before?.probes.filter((old) => !probes.some((probe) => probe.name === old.name)) ?? []) {
      this.#registry.remove({ ...labels, probe: gone.name });
    }
    const successes = this.#countRound(round, before?.successes);
    this.#guests.set(`${namespace}/${name}`, { labels, probes, status, successes });
  }

  /** Removes every series of the guest. */
  forget(namespace: string, name: string): void {
    this.#otlp?.histograms.forget(namespace, name);
    if (this.#guests.delete(`${namespace}/${name}`)) {
      this.#registry.remove({ namespace, name });
    }
  }

  /** Returns Prometheus text. */
  format(): string {
    const findings = new FindingGauges();
    this.#guests.forEach((guest) => findings.set(guest));
    return this.#registry.write() + findings.registry.write() + (this.#otlp?.formatMetrics() ?? "");
  }

  /** A probe without a sample in this round keeps what was known `before`. */
  #countRound(
    { namespace, name, spec, probed }: MonitoringRound,
    before: RecordedGuest["successes"] | undefined,
  ): RecordedGuest["successes"] {
    if ("problem" in probed) {
      return new Map();
    }
    const samples = new Map(Object.entries(probed.probes));
    return new Map(
      (spec.probes ?? []).flatMap(({ name: probe }) => {
        const isSuccess = this.#count(samples.get(probe) ?? [], { namespace, name, probe }) ?? before?.get(probe);
        return isSuccess === undefined ? [] : [[probe, isSuccess] as const];
      }),
    );
  }

  /** Returns whether the newest sample succeeded; undefined without samples. */
  #count(samples: readonly ProbeSample[], labels: MetricLabels): boolean | undefined {
    // A pending request is reported in every round, and once more when it ends.
    for (const { ms, phases, failure } of samples.filter(({ isPending }) => isPending !== true)) {
      if (failure !== undefined) {
        this.#failures.add(1, { ...labels, code: failure.code });
        continue;
      }
      this.#duration.observe(ms / 1_000, { ...labels, phase: "total" });
      for (const phase of PROBE_PHASES) {
        if (phases[phase] !== undefined) {
          this.#duration.observe(phases[phase] / 1_000, { ...labels, phase });
        }
      }
    }
    const [newest] = samples
      .filter(({ isPending, failure }) => isPending !== true || failure !== undefined)
      .toSorted((one, other) => one.ageMs - other.ageMs);
    return newest && newest.failure === undefined;
  }
}

/** The gauges of one scrape. They are recreated each time, so that no series outlives its finding. */
class FindingGauges {
  readonly registry = new MetricsRegistry();
  readonly #success = this.registry.gauge({
    name: "twinrun_probe_success",
    help: "1 if the probe's last request succeeded, else 0; absent while the probe is not measured.",
    labelNames: PROBE_LABELS,
  });
  readonly #state = this.registry.gauge({
    name: "twinrun_probe_state",
    help: "1 for the state that the probe is in, 0 for the other states. Met means that it meets its SLO.",
    labelNames: [...PROBE_LABELS, "state"],
  });
  readonly #latency = this.registry.gauge({
    name: "twinrun_probe_latency_seconds",
    help: "The mean latency of the probe's last requests.",
    labelNames: PROBE_LABELS,
  });
  readonly #healthy = this.registry.gauge({
    name: "twinrun_probe_healthy_latency_seconds",
    help: "The mean latency of the probe's requests in the last healthy window; absent if there was none.",
    labelNames: PROBE_LABELS,
  });
  readonly #objective = this.registry.gauge({
    name: "twinrun_probe_objective_seconds",
    help: "The probe's latency SLO; absent if it has none.",
    labelNames: PROBE_LABELS,
  });
  readonly #certificate = this.registry.gauge({
    name: "twinrun_probe_certificate_expiry_timestamp_seconds",
    help: "When the TLS certificate of the probed service expires, in Unix time; absent without TLS.",
    labelNames: PROBE_LABELS,
  });
  readonly #warning = this.registry.gauge({
    name: "twinrun_probe_warning",
    help: "1 while the probe has a warning, such as an expiring certificate; absent otherwise.",
    labelNames: PROBE_LABELS,
  });
  readonly #shares = this.registry.gauge({
    name: "twinrun_slowdown_seconds",
    help: "During a slowdown: the extra latency that each layer explains. The remainder has the layer Unexplained.",
    labelNames: [...PROBE_LABELS, "layer"],
  });
  readonly #causes = this.registry.gauge({
    name: "twinrun_slowdown_cause",
    help: "During a slowdown: 1 for each layer that is a cause; absent if the cause is unknown. The subject names the component.",
    labelNames: [...PROBE_LABELS, "layer", "subject"],
  });
  readonly #dependencies = this.registry.gauge({
    name: "twinrun_dependency_state",
    help: "1 for the state that a dependency of the VM is in, 0 for the other states.",
    labelNames: ["namespace", "name", "kind", "dependency", "state"],
  });

  set(guest: RecordedGuest): void {
    const { labels, probes, status } = guest;
    for (const probe of probes) {
      this.#setProbe(probe, guest);
    }
    for (const { kind, name: dependency, state } of status.dependencies ?? []) {
      setState(this.#dependencies, state, { ...labels, kind, dependency });
    }
    const { slowdown } = status;
    if (slowdown !== undefined && slowdown.until === undefined && probes.some(({ name }) => name === slowdown.probe)) {
      this.#setSlowdown(slowdown, { ...labels, probe: slowdown.probe });
    }
  }

  #setProbe({ name: probe, objective }: ProbeSpec, guest: RecordedGuest): void {
    const labels = { ...guest.labels, probe };
    const {
      state = "Unknown",
      latencyMs,
      healthyMs,
      certificateExpiresAt,
      warning,
    } = guest.status.probes.find(({ name }) => name === probe) ?? {};
    const isSuccess = guest.successes.get(probe);
    if (isSuccess !== undefined) {
      this.#success.set(Number(isSuccess), labels);
    }
    if (warning !== undefined) {
      this.#warning.set(1, labels);
    }
    setState(this.#state, state, labels);
    setSeconds(this.#latency, latencyMs, labels);
    setSeconds(this.#healthy, healthyMs, labels);
    setSeconds(
      this.#certificate,
      certificateExpiresAt === undefined ? undefined : Date.parse(certificateExpiresAt),
      labels,
    );
    setSeconds(this.#objective, objective?.latencyMs, labels);
  }

  #setSlowdown({ shares, causes, unexplainedMs }: Slowdown, labels: MetricLabels): void {
    for (const { layer, ms } of shares) {
      setSeconds(this.#shares, ms, { ...labels, layer });
    }
    setSeconds(this.#shares, unexplainedMs, { ...labels, layer: "Unexplained" });
    for (const layer of causes) {
      const subject = shares.find((share) => share.layer === layer)?.subject ?? "";
      this.#causes.set(1, { ...labels, layer, subject });
    }
  }
}

function setState(gauge: Gauge, now: ProbeStatus["state"], labels: MetricLabels): void {
  for (const state of STATES) {
    gauge.set(Number(state === now), { ...labels, state });
  }
}

function setSeconds(gauge: Gauge, ms: number | undefined, labels: MetricLabels): void {
  if (ms !== undefined) {
    gauge.set(ms / 1_000, labels);
  }
}
