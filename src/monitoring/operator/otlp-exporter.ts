/**
 * Sends the probes' histograms to a receiver of OTLP/HTTP. Nothing waits for the receiver and nothing is queued: the histograms are
 * cumulative, so the next export that arrives makes up for those that did not.
 */
import { messageOf } from "../../lib/failure.ts";
import { readPath } from "../../lib/json-merge.ts";
import { sendWebRequest, type WebTarget } from "../../platform/net/web-request.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { MetricsRegistry } from "../../platform/telemetry/metrics.ts";
import { OtlpHistograms } from "./otlp-histograms.ts";

export type OtlpExporterOptions = {
  readonly target: WebTarget;
  /** The name of this replica. */
  readonly identity: string;
  readonly log: Log;
  readonly everyMs?: number;
};

const EXPORT_INTERVAL_MS = 30_000;

export class OtlpExporter {
  readonly histograms = new OtlpHistograms();
  readonly #registry = new MetricsRegistry();
  readonly #exports = this.#registry.counter({
    name: "twinrun_otlp_exports_total",
    help: "OTLP exports, by whether the receiver accepted them in full.",
    labelNames: ["result"],
  });
  readonly #options: OtlpExporterOptions;
  readonly #timer: NodeJS.Timeout;
  #isSending = false;
  #wasAccepted: boolean | undefined;

  constructor(options: OtlpExporterOptions) {
    this.#options = options;
    this.#exports.add(0, { result: "taken" });
    this.#exports.add(0, { result: "failed" });
    this.#timer = setInterval(() => void this.#export(), options.everyMs ?? EXPORT_INTERVAL_MS).unref();
  }

  /** Returns Prometheus text. */
  formatMetrics(): string {
    return this.#registry.write();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #export(): Promise<void> {
    const { target, identity } = this.#options;
    const resource = { "service.name": "twinrun-operator", "service.instance.id": identity };
    const body = this.#isSending ? undefined : this.histograms.encode(resource, Date.now());
    if (body !== undefined) {
      this.#isSending = true;
      this.#recordResult(await sendWebRequest(target, "/v1/metrics", body).then(findRejection, messageOf));
      this.#isSending = false;
    }
  }

  /** Only a change is logged. */
  #recordResult(problem: string | undefined): void {
    const isAccepted = problem === undefined;
    this.#exports.add(1, { result: isAccepted ? "taken" : "failed" });
    if (isAccepted !== this.#wasAccepted) {
      const message = isAccepted ? "probe metrics are exported by OTLP" : `the export by OTLP fails: ${problem}`;
      this.#options.log[isAccepted ? "info" : "warn"]({}, message);
    }
    this.#wasAccepted = isAccepted;
  }
}

/** A receiver that drops some points still returns 200, and reports them in the body. */
function findRejection(response: string): string | undefined {
  try {
    const count = Number(readPath(JSON.parse(response), "partialSuccess", "rejectedDataPoints"));
    return count > 0 ? `the receiver rejects ${count} data points; see its log` : undefined;
  } catch {
    return undefined; // Some receivers return an empty body.
  }
}
