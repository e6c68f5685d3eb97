/** Mapping of probes to OpenTelemetry: the metric, buckets and attributes of the semantic conventions, where they exist. */
import { probeKindOf, type ProbeSpec } from "../../api/monitoring.ts";
import type { ProbeSample } from "../api/prober-protocol.ts";

/** A histogram of seconds. `bounds` are the upper, inclusive limits of its buckets. */
export type OtlpInstrument = {
  readonly name: string;
  readonly description: string;
  readonly bounds: readonly number[];
};
export type OtlpAttributes = Readonly<Record<string, string | number>>;

const HTTP: OtlpInstrument = {
  name: "http.client.request.duration",
  description: "Duration of HTTP client requests.",
  bounds: [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10],
};
const DATABASE: OtlpInstrument = {
  name: "db.client.operation.duration",
  description: "Duration of database client operations.",
  bounds: [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10],
};
// Prometheus would turn twinrun.probe.duration into the name of a metric that it also scrapes, with other labels.
const OTHER: OtlpInstrument = {
  name: "twinrun.probe.request.duration",
  description: "Duration of the requests of TCP and TLS probes.",
  bounds: [0.001, ...HTTP.bounds],
};

type OtlpMapping = { readonly instrument: OtlpInstrument; readonly attributes: OtlpAttributes };

/** Paths, statements and the lines of a probe are left out, because they may hold secrets. */
export function mapSampleToOtlp(
  guest: { readonly namespace: string; readonly name: string },
  probe: ProbeSpec,
  { failure }: ProbeSample,
): OtlpMapping {
  const { instrument, attributes } = mapProtocol(probe);
  const { serverName = guest.name } = probe.http ?? probe.https ?? probe.tls ?? {};
  return {
    instrument,
    attributes: {
      "k8s.namespace.name": guest.namespace,
      "twinrun.protected_vm.name": guest.name,
      "twinrun.probe.name": probe.name,
      "server.address": serverName,
      "server.port": probe.port,
      ...attributes,
      ...(failure === undefined ? mapStatus(probe) : { "error.type": failure.code }),
    },
  };
}

function mapProtocol(probe: ProbeSpec): OtlpMapping {
  const kind = probeKindOf(probe);
  switch (kind) {
    case "http":
    case "https":
      return { instrument: HTTP, attributes: { "http.request.method": "GET", "url.scheme": kind } };
    case "postgres": {
      const database = probe.postgres?.database ?? "postgres";
      return { instrument: DATABASE, attributes: { "db.system.name": "postgresql", "db.namespace": database } };
    }
    case "mysql": {
      const database = probe.mysql?.database;
      return {
        instrument: DATABASE,
        attributes: { "db.system.name": "mysql", ...(database === undefined ? {} : { "db.namespace": database }) },
      };
    }
    case "redis":
      return { instrument: DATABASE, attributes: { "db.system.name": "redis", "db.operation.name": "PING" } };
    case "tcp":
    case "tls":
      return { instrument: OTHER, attributes: { "network.transport": "tcp", "twinrun.probe.protocol": kind } };
  }
}

/** A sample does not carry the status, so it is known only for a successful probe that expects one. */
function mapStatus({ http, https }: ProbeSpec): OtlpAttributes {
  const status = (http ?? https)?.expectStatus;
  return status === undefined ? {} : { "http.response.status_code": status };
}
