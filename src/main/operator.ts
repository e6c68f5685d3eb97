/**
 * Operator entry point; its flags are in operator/operator-flags.ts.
 *
 * On SIGTERM and SIGINT it finishes the current work and releases the leader Lease immediately. Exit status 2: invalid
 * flags; 1: any other error. It also exits on a bug: all its state is in the cluster, so a restart is the safest
 * recovery.
 */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findAccess, openKubeconfigs } from "../platform/kube/access.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { Failure } from "../lib/failure.ts";
import { mayReadMetrics, TlsCredentials } from "../platform/net/tls.ts";
import { WatchdogClient } from "../monitoring/watchdog/watchdog-client.ts";
import { certificateInSecret, openOwnCertificate } from "../cluster/certificates/own-certificate.ts";
import { OtlpExporter } from "../monitoring/operator/otlp-exporter.ts";
import { PeerClients } from "../monitoring/operator/peer-clients.ts";
import { OperatorEndpoint } from "../operator/operator-endpoint.ts";
import { openFailPoints } from "../operator/operator-fail-points.ts";
import { OPERATOR_PROGRAM, type OperatorFlags, parseOperatorFlags } from "../operator/operator-flags.ts";
import { Operator } from "../operator/operator.ts";
import { OperatorCluster } from "../operator/pruning-exemption.ts";
import { Recoveries } from "../recovery/operator/recoveries.ts";
import { QuorumRecords } from "../operator/quorum-records.ts";
import { listConfiguredServers } from "../operator/renewal-servers.ts";
import { StreamService } from "../operator/streams/stream-service.ts";
import { createLog, type ProcessLog } from "../platform/telemetry/log.ts";
import { CertificateWatch } from "../platform/net/certificate-watch.ts";
import { certificateInFiles } from "../platform/net/certificate-sources.ts";
import { FAILBACK_SECRET } from "../api/failback.ts";
import { parseFlagsOrExit } from "../platform/linux/flag-parser.ts";

type EndpointParts = {
  readonly operator: Operator;
  readonly cluster: Cluster;
  readonly openCredentials: () => Promise<TlsCredentials>;
  readonly stop: AbortSignal;
};

async function openEndpoint(flags: OperatorFlags, parts: EndpointParts, log: ProcessLog): Promise<OperatorEndpoint> {
  const endpoint = new OperatorEndpoint(parts.operator, log);
  if (flags.health !== undefined) {
    await endpoint.listenForProbes(flags.health);
  }
  const serving = serveMetrics(flags, endpoint, parts.openCredentials);
  if (flags.tls !== undefined) {
    await serving;
    return endpoint;
  }
  // The leader issues the certificate, and this process may be about to become the leader.
  serving.catch((error: unknown) => {
    if (!parts.stop.aborted) {
      log.error({ error }, "metrics are not served");
    }
  });
  return endpoint;
}

/** Opens the TLS files of the flags, or the operator's own certificate when it exists, once. */
function provideCredentials(
  { tls, settings: { namespace } }: Pick<OperatorFlags, "tls" | "settings">,
  { cluster, stop }: Pick<EndpointParts, "cluster" | "stop">,
  log: ProcessLog,
  secret?: string,
): () => Promise<TlsCredentials> {
  let opening: Promise<TlsCredentials> | undefined;
  const open = async (): Promise<TlsCredentials> => {
    const ownDirectory = (): string => mkdtempSync(join(tmpdir(), "twinrun-operator-"));
    const own = { namespace, secret, log, signal: stop };
    const files = tls ?? (await openOwnCertificate(cluster, { ...own, directory: ownDirectory() }));
    return TlsCredentials.open(files);
  };
  return () => (opening ??= open());
}

async function serveMetrics(
  { metrics }: OperatorFlags,
  endpoint: OperatorEndpoint,
  openCredentials: EndpointParts["openCredentials"],
): Promise<void> {
  if (metrics === undefined) {
    return;
  }
  const credentials = await openCredentials();
  await endpoint.listenForMetrics(metrics, credentials.material(), {
    isReader: (socket) => mayReadMetrics(socket, credentials.identity),
    onRenewed: (use) => {
      credentials.onReloaded((failure) => {
        if (failure === undefined) {
          use(credentials.material());
        }
      });
    },
  });
}

const openCluster = ({ kubeconfig }: OperatorFlags): Cluster =>
  new OperatorCluster(kubeconfig === undefined ? findAccess() : openKubeconfigs([kubeconfig]));

async function runOperator(flags: OperatorFlags, log: ProcessLog): Promise<number> {
  const cluster = openCluster(flags);
  const afterAction = openFailPoints(process.env, () => {
    process.kill(process.pid, "SIGKILL");
  });
  const { settings, identity, vault } = flags;
  const usesCertManager = flags.caSource === "cert-manager";
  const stopping = new AbortController();
  const openCredentials = provideCredentials(flags, { cluster, stop: stopping.signal }, log);
  const { quorum: endpoints, quorumService: service } = flags;
  const { namespace } = settings;
  const quorumRecords = new QuorumRecords({ cluster, namespace, service, endpoints, openCredentials });
  const recoveries = new Recoveries({
    cluster,
    namespace,
    vault,
    openCredentials:
      vault?.endpoint === undefined
        ? openCredentials
        : provideCredentials({ settings, tls: undefined }, { cluster, stop: stopping.signal }, log, vault.tlsSecret),
  });
  const { streams, probing } = flags;
  const otlp = flags.otlp && new OtlpExporter({ target: flags.otlp, identity, log });
  const certificateWatch = watchCertificates(flags, cluster, log);
  const operator = new Operator({
    cluster,
    settings,
    usesCertManager,
    certificateWatch,
    servesStreams: streams !== undefined,
    hasWatchdog: flags.watchdogs.length > 0,
    renewalServers: listConfiguredServers(flags),
    probing: probing && {
      settings: probing,
      peers: new PeerClients({ openCredentials, agentPort: probing.agentPort }),
    },
    otlp,
    quorumRecords,
    pairStore: flags.pairStorePort === undefined ? undefined : { port: flags.pairStorePort, openCredentials },
    recoveries,
    snapshotKeySecret: flags.snapshotKeySecret,
    identity,
    afterAction,
    log,
  });
  const stop = (signal: string): void => {
    log.info({ signal }, "operator stopping");
    stopping.abort();
  };
  process.once("SIGTERM", stop).once("SIGINT", stop);
  const endpoint = await openEndpoint(flags, { operator, cluster, openCredentials, stop: stopping.signal }, log);
  const streamService = new StreamService({
    cluster,
    namespace,
    sides: operator.guestSides,
    recoveries,
    openCredentials,
    log,
  });
  const serving = streams === undefined ? undefined : streamService.run(streams, stopping.signal);
  const reporting = startWatchdogReporting(flags, operator, openCredentials, log);
  const outcome = await operator.run(stopping.signal);
  stopping.abort();
  reporting.stop();
  certificateWatch.close();
  otlp?.close();
  await Promise.all([endpoint.close(), serving]);
  cluster.close();
  return outcome === "stopped" ? 0 : 1;
}

/** The certificates for a vault outside the cluster are renewed only while that vault cooperates. */
function watchCertificates(
  { tls, vault, settings: { namespace } }: OperatorFlags,
  cluster: Cluster,
  log: ProcessLog,
): CertificateWatch {
  const vaultSecrets = vault === undefined ? [] : [vault.tlsSecret, FAILBACK_SECRET];
  const sources = [
    tls === undefined ? certificateInSecret(cluster, namespace) : certificateInFiles(tls),
    ...vaultSecrets.map((name) => certificateInSecret(cluster, namespace, name)),
  ];
  return new CertificateWatch({ listSources: () => sources, log }).start();
}

/** Starts once a certificate is available. */
function startWatchdogReporting(
  { watchdogs: endpoints }: OperatorFlags,
  operator: Operator,
  openCredentials: EndpointParts["openCredentials"],
  log: ProcessLog,
): { readonly stop: () => void } {
  let client: WatchdogClient | undefined;
  const encodeReport = (): string | undefined => operator.encodeWatchdogReport();
  if (endpoints.length > 0) {
    void openCredentials().then(
      (credentials) => (client = new WatchdogClient({ endpoints, credentials, encodeReport, log })),
      (error: unknown) => {
        log.error({ error }, "cannot report node state to the watchdog");
      },
    );
  }
  return { stop: () => void client?.close() };
}

function exitWithError(error: unknown, log: ProcessLog): never {
  log.error({ error }, error instanceof Failure ? error.message : "the operator is exiting because of a bug");
  log.flush();
  process.exit(1);
}

const flags = parseFlagsOrExit(OPERATOR_PROGRAM, (args) => parseOperatorFlags(args, process.env));
// A fail point kills the process, and the test reads its last action from the log.
const synchronous = process.env["TWINRUN_FAIL_POINTS"] === "1";
const log = createLog({ level: flags.logLevel, role: "operator", synchronous });
process.on("uncaughtException", (error) => exitWithError(error, log));
try {
  const status = await runOperator(flags, log);
  log.info({ status }, "operator stopped");
  log.flush();
  process.exit(status);
} catch (error) {
  exitWithError(error, log);
}
