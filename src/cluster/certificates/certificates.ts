/**
 * Certificate management for an installation: Twinrun's CA and its leaves, the CA of the optional bundled etcd, and
 * signing of node certificates. Runs only on the leader, and can be stopped and started at any time.
 *
 *   Secret twinrun-ca             the CA with its key, readable only by the operator
 *   ConfigMap twinrun-ca          the trust bundle (ca.crt), signing CA first, and the revocations
 *   Secret twinrun-quorum-tls     for the quorum's replicas
 *   Secret twinrun-operator-tls   for the operator, which serves VNC streams to API servers, and for other clients of agents
 *   Secret twinrun-metrics-tls    for metrics scrapers such as Prometheus
 *   Secret twinrun-watchdog-tls   for the watchdog, if enabled
 *   Secret twinrun-vault-tls      for the vault, if enabled. Each source site also has a Secret, which an administrator
 *                                 creates empty and exports to that site, unless it joins by invitation
 *   Secret twinrun-return-tls     for local couriers, during failback through that vault
 *   Secret twinrun-snapshots-tls  for local couriers that send to that vault, if snapshots are enabled
 *   Secret twinrun-prober-tls     for the probers, in each namespace that has guests with probes; see prober-controller.ts
 *
 * The Secrets twinrun-etcd-ca, twinrun-etcd-tls and twinrun-etcd-client-tls are the equivalents for etcd. Its CA signs
 * nothing else, so a node certificate grants no access to etcd. It is renewed with the same key, because etcd reads it only at
 * startup. The etcd rollout then restarts the members before the CA that they have read expires.
 */
import { SerialQueue } from "../../lib/serial-queue.ts";
import { FAILBACK_SECRET } from "../../api/failback.ts";
import { FAILBACK_POLICY } from "../../api/failback-policy.ts";
import { SNAPSHOT_POLICY, SNAPSHOT_TLS_SECRET } from "../../api/snapshot-vault.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { listSiteLeaves, SITE_CERTIFICATE_MS } from "./site-certificates.ts";
import { publishApiBundle } from "./api-service.ts";
import { encodeBundle } from "./ca-secret.ts";
import { CaController, type CertificateTiming, type LeafSecret } from "./ca-controller.ts";
import { type RenewalServer, runExternalRenewal } from "./external-renewal.ts";
import { NodeRequests } from "./node-requests.ts";
import { listRevocations } from "./revoked-certificates.ts";

export type CertificatesOptions = {
  /** The namespace of the installation. */
  readonly namespace: string;
  /** The name of the agents' service account in that namespace. */
  readonly agentAccount?: string | undefined;
  /** If true, cert-manager creates and renews the CAs. */
  readonly usesCertManager?: boolean | undefined;
  readonly hasVault?: boolean | undefined;
  readonly hasSnapshots?: boolean | undefined;
  /** If true, API servers proxy guest streams to the operator and must trust it. */
  readonly servesStreams?: boolean | undefined;
  readonly hasWatchdog?: boolean | undefined;
  /** The servers outside the cluster with which certificates are renewed. */
  readonly listRenewalServers?: (() => Promise<readonly RenewalServer[]>) | undefined;
  readonly log: Log;
  readonly timing?: Partial<CertificateTiming & { readonly checkEveryMs: number }> | undefined;
  readonly nowMs?: (() => number) | undefined;
};

export type CertificatesCluster = Pick<
  Cluster,
  "read" | "create" | "replace" | "apply" | "patch" | "list" | "listPages" | "watch" | "putSubresource"
>;

export type Certificates = {
  /** Reconciles now, in addition to once a minute. Rejects if any step fails. */
  reconcile(): Promise<void>;
  /** Reconciles an on-demand certificate from Twinrun's CA and returns the UID of its Secret. */
  reconcileLeaf(leaf: LeafSecret): Promise<string>;
  stop(): Promise<void>;
};

const CA_NAME = "twinrun-ca";
const AGENT_ACCOUNT = "twinrun-agent";

const dayMs = 86_400_000;
const defaultTiming = {
  caMs: 3_650 * dayMs,
  /** The operator can be down for a month before the first certificate expires. */
  leafMs: 90 * dayMs,
  /** Agents poll the bundle every few minutes; a node may be down for most of a day. */
  announceMs: dayMs,
  checkEveryMs: 60_000,
} as const;
const vaultLeaf: LeafSecret = { secret: "twinrun-vault-tls", identity: { service: "vault", name: "twinrun" } };
const failbackLeaf: LeafSecret = { secret: FAILBACK_SECRET, identity: { service: "site", name: FAILBACK_POLICY } };
const snapshotLeaf: LeafSecret = { secret: SNAPSHOT_TLS_SECRET, identity: { service: "site", name: SNAPSHOT_POLICY } };
const watchdogLeaf: LeafSecret = { secret: "twinrun-watchdog-tls", identity: { service: "watchdog", name: "twinrun" } };
const etcdCaMs = 20 * 365 * dayMs;
const retryAfterMs = 5_000;

const listOwnLeaves = (namespace: string): readonly LeafSecret[] => [
  { secret: "twinrun-quorum-tls", identity: { service: "quorum", name: "twinrun" } },
  {
    secret: "twinrun-operator-tls",
    identity: { service: "operator", name: "twinrun" },
    // API servers connect by the Service's name.
    hosts: [`twinrun-operator.${namespace}.svc`],
  },
  { secret: "twinrun-metrics-tls", identity: { service: "monitor", name: "twinrun" } },
];

export function startCertificates(cluster: CertificatesCluster, options: CertificatesOptions): Certificates {
  const { namespace, log, nowMs = Date.now, agentAccount = AGENT_ACCOUNT, usesCertManager, hasVault } = options;
  const longLeafMs = hasVault === true ? SITE_CERTIFICATE_MS : 0;
  const timing = { ...defaultTiming, longLeafMs, ...options.timing };
  const shared = {
    namespace,
    nowMs,
    log,
    usesCertManager,
    readServerAheadMs: () => readServerAheadMs(cluster, options),
  };
  const twinrunCa = new CaController(cluster, {
    ...shared,
    secret: CA_NAME,
    configMap: CA_NAME,
    timing,
    listRevocations: () => listRevocations(cluster, namespace, log),
  });
  const etcdTiming = { ...timing, caMs: etcdCaMs };
  const etcdCa = new CaController(cluster, {
    ...shared,
    secret: "twinrun-etcd-ca",
    timing: etcdTiming,
    retainsKey: true,
  });
  const requests = new NodeRequests(cluster, {
    rules: {
      agentUser: `system:serviceaccount:${namespace}:${agentAccount}`,
      secondsMax: Math.round(timing.leafMs / 1_000),
    },
    readCa: async () => (await twinrunCa.read())?.current,
    log,
  });
  const reconcile = async (): Promise<void> => {
    const vaultLeaves =
      hasVault === true ? [vaultLeaf, failbackLeaf, ...(await listSiteLeaves(cluster, namespace))] : [];
    const watchdogLeaves = options.hasWatchdog === true ? [watchdogLeaf] : [];
    // Snapshots need the chart's vault even where VMs are recovered from another one.
    const snapshotLeaves = options.hasSnapshots === true ? [snapshotLeaf, vaultLeaf] : [];
    const optionalLeaves = new Set([...watchdogLeaves, ...snapshotLeaves, ...vaultLeaves]);
    await twinrunCa.reconcile([...listOwnLeaves(namespace), ...optionalLeaves]);
    const ca = options.servesStreams === true ? await twinrunCa.read() : undefined;
    if (ca !== undefined) {
      await publishApiBundle(cluster, encodeBundle(ca));
    }
    const etcdHosts = await listEtcdHosts(cluster, namespace);
    if (etcdHosts.length > 0) {
      await etcdCa.reconcile(listEtcdLeaves(etcdHosts));
    }
  };
  const loop = new ReconcileLoop(reconcile, timing.checkEveryMs, log);
  requests.start();
  const stopping = new AbortController();
  // Not awaited when stopping: an exchange in progress does no harm beside another leader.
  void runExternalRenewal({
    cluster,
    namespace,
    listServers: options.listRenewalServers ?? ((): Promise<[]> => Promise.resolve([])),
    readCa: (secondsMax) => twinrunCa.readSigningCa(secondsMax),
    lifetimeMsOf: (service) => (service === "site" ? SITE_CERTIFICATE_MS : timing.leafMs),
    signal: stopping.signal,
    log,
  });
  return {
    reconcile: () => loop.reconcile(),
    reconcileLeaf: (leaf) => twinrunCa.reconcileLeaf(leaf),
    stop: async () => {
      stopping.abort();
      await Promise.all([loop.stop(), requests.stop()]);
    },
  };
}

/** Reads the API server's clock from a dry run. Returns 0 if a quota or a policy refuses it, because that must not stop renewals. */
async function readServerAheadMs(
  cluster: CertificatesCluster,
  { namespace, log }: CertificatesOptions,
): Promise<number> {
  const probe: KubeObject = { apiVersion: "v1", kind: "ConfigMap", metadata: { name: "twinrun-clock", namespace } };
  try {
    const { creationTimestamp } = (await cluster.create(probe, { dryRun: true })).metadata;
    return creationTimestamp === undefined ? 0 : Date.parse(creationTimestamp) - Date.now();
  } catch (error) {
    log.warn({ error }, "failed to read the API server's clock");
    return 0;
  }
}

type ServiceObject = KubeObject & { readonly spec?: { readonly clusterIP?: string } };

/** Members are addressed through their Services. */
async function listEtcdHosts(cluster: CertificatesCluster, namespace: string): Promise<string[]> {
  const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=etcd";
  const { items } = await cluster.list<ServiceObject>(kindOf("v1", "Service"), { namespace, labelSelector });
  const hosts = items.flatMap(({ metadata: { name }, spec }) => {
    const address = spec?.clusterIP;
    const hasAddress = address !== undefined && address !== "" && address !== "None";
    return [`${name}.${namespace}.svc`, ...(hasAddress ? [address] : [])];
  });
  return hosts.sort();
}

const listEtcdLeaves = (hosts: readonly string[]): readonly LeafSecret[] => [
  { secret: "twinrun-etcd-tls", identity: { service: "quorum", name: "etcd" }, hosts },
  { secret: "twinrun-etcd-client-tls", identity: { service: "quorum", name: "etcd-client" } },
];

/** Runs at once, every minute, and soon after a failure; never twice at the same time. */
class ReconcileLoop {
  readonly #task: () => Promise<void>;
  readonly #intervalMs: number;
  readonly #log: Log;
  readonly #runs = new SerialQueue();
  #timer: NodeJS.Timeout | undefined;
  #isStopped = false;

  constructor(task: () => Promise<void>, intervalMs: number, log: Log) {
    this.#task = task;
    this.#intervalMs = intervalMs;
    this.#log = log;
    void this.#tick();
  }

  reconcile(): Promise<void> {
    return this.#runs.run(() => (this.#isStopped ? undefined : this.#task()));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    await this.#runs.settled;
  }

  async #tick(): Promise<void> {
    let pauseMs = this.#intervalMs;
    try {
      await this.reconcile();
    } catch (error) {
      this.#log.error({ error }, "failed to reconcile certificates");
      pauseMs = Math.min(retryAfterMs, pauseMs);
    }
    if (!this.#isStopped) {
      this.#timer = setTimeout(() => void this.#tick(), pauseMs);
    }
  }
}
