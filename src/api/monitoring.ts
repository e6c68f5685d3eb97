/**
 * `spec.monitoring` of a ProtectedVM: probes of the guest's services, their SLOs and their dependencies.
 *
 * A probe names a port, never an address. The address comes from the guest's VMI, so that nobody can direct probes at
 * another host.
 */
import { z } from "zod";
import { listByKey, objectName, atomicList, shortName, struct, text, integerInRange } from "./fields.ts";
import { notificationLabels } from "./notification-labels.ts";
import { withRule } from "./structural.ts";

export const PROBES_MAX = 8;
export const DEPENDENCIES_MAX = 8;
export const PROBE_KINDS = ["tcp", "tls", "http", "https", "postgres", "redis", "mysql"] as const;
export type ProbeKind = (typeof PROBE_KINDS)[number];

const port = integerInRange(1, 65_535);

const hostName = (): z.ZodString =>
  text(253, "a host name").regex(/^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$/, "a host name such as shop.example");

const credentialsSecretRef = struct({ name: objectName().describe("The name of the Secret.") }).describe(
  "A Secret of this namespace with the entries username and password. Only the prober reads it.",
);

const lineExchange = {
  send: text(256)
    .optional()
    .describe(
      "A line that is sent with a line feed; the probe ends with the next line that comes back. Default: none.",
    ),
  expect: text(256).optional().describe("A string that the response line must contain. Default: any line is accepted."),
};

const serverName = hostName()
  .optional()
  .describe("The name by which the server chooses its certificate and its site. The certificate is not verified.");

const httpRequest = {
  path: text(1_024, "a path")
    .regex(/^\/[!-~]*$/, "a path that begins with / and has other than ASCII letters, digits and signs percent-encoded")
    .default("/")
    .describe("The path of a GET request, with its query. Redirects are not followed."),
  expectStatus: integerInRange(100, 599).optional().describe("The expected status code. Default: any from 200 to 399."),
};

const query = text(1_024)
  .default("SELECT 1")
  .describe("The SQL statement. The probe measures disk latency only if the statement writes.");

const baseProbe = struct({
  name: shortName().describe("The name of the probe in status, metrics and notifications."),
  port: port.describe("The TCP port of the VM."),
  tcp: struct(lineExchange)
    .optional()
    .describe("Opens a connection, or exchanges a line. A probe that names no protocol opens a TCP connection."),
  tls: struct({ serverName, ...lineExchange })
    .optional()
    .describe("Makes a TLS handshake, or exchanges a line over TLS."),
  http: struct({ ...httpRequest, serverName: hostName().optional().describe("The Host header. Default: the address.") })
    .optional()
    .describe("Sends an HTTP GET request."),
  https: struct({ ...httpRequest, serverName })
    .optional()
    .describe("Sends an HTTP GET request over TLS."),
  postgres: struct({
    credentialsSecretRef,
    database: text(63).default("postgres").describe("The database."),
    query,
  })
    .optional()
    .describe("Runs a statement in PostgreSQL."),
  redis: struct({
    credentialsSecretRef: credentialsSecretRef.optional(),
    tls: z.boolean("true or false").optional().describe("Whether the port requires TLS. Default: false."),
    serverName,
  })
    .optional()
    .describe("Sends PING to Redis."),
  mysql: struct({ credentialsSecretRef, database: text(64).optional().describe("The database. Default: none."), query })
    .optional()
    .describe("Runs a statement in MySQL or MariaDB."),
  reconnect: z
    .boolean("true or false")
    .default(false)
    .describe("Whether each request opens a connection, as some clients do. Otherwise the connection is kept open."),
  objective: struct({
    latencyMs: integerInRange(1, 10_000).describe("The target response time, in milliseconds."),
    percent: integerInRange(50, 100).default(99).describe("The percentage of requests that must meet the target."),
  })
    .optional()
    .describe(
      "The service level objective (SLO). Without it, the probe is slow when it takes much longer than it usually does.",
    ),
});

export const probe = withRule(
  baseProbe,
  {
    rule: `[${PROBE_KINDS.map((kind) => `has(self.${kind})`).join(", ")}].filter(given, given).size() <= 1`,
    message: `must hold at most one of ${PROBE_KINDS.join(", ")}`,
  },
  (spec) => PROBE_KINDS.filter((kind) => spec[kind] !== undefined).length <= 1,
);

const dependency = withRule(
  struct({
    protectedVm: objectName().optional().describe("A ProtectedVM of this namespace that has probes of its own."),
    service: objectName()
      .optional()
      .describe("A Service of this namespace. The prober opens connections to its first port."),
  }),
  { rule: "has(self.protectedVm) != has(self.service)", message: "must hold either protectedVm or service" },
  ({ protectedVm, service }) => (protectedVm === undefined) !== (service === undefined),
);

export const monitoring = struct({
  probes: listByKey(probe, "name", { max: PROBES_MAX })
    .optional()
    .describe("Requests that are sent to the VM from another node, each once a second."),
  dependsOn: atomicList(dependency, { max: DEPENDENCIES_MAX })
    .optional()
    .describe("The services that the VM depends on. A slowdown in one of them is attributed to its cause there."),
  network: struct({
    name: shortName()
      .optional()
      .describe("The VM's network on which it is probed, by its name in the VirtualMachine. Default: the first."),
    attachment: objectName()
      .optional()
      .describe(
        "A NetworkAttachmentDefinition of this namespace that gives the prober an address in that network. Default: the " +
          "one that the VM uses.",
      ),
  })
    .optional()
    .describe("How the prober reaches the VM."),
  notify: notificationLabels
    .optional()
    .describe(
      "Labels for the watchdog's notifications about this VM, by which Alertmanager chooses receivers: team: payments.",
    ),
}).describe("Probes of the VM's services. When one gets slow, Twinrun reports which layer adds the latency.");

/** Defaults are filled in. */
export type MonitoringSpec = z.output<typeof monitoring>;
export type ProbeSpec = z.output<typeof probe>;

/** The protocol that a probe speaks. */
export const probeKindOf = (spec: ProbeSpec): ProbeKind =>
  PROBE_KINDS.find((kind) => spec[kind] !== undefined) ?? "tcp";

/** The names of the Secrets that the probes log in with. */
export const listProbeSecrets = (probes: readonly ProbeSpec[] = []): readonly string[] =>
  probes.flatMap(({ postgres, redis, mysql }) => (postgres ?? redis ?? mysql)?.credentialsSecretRef?.name ?? []);
