/**
 * The operator: informer caches, work queues and reconcilers. Every replica maintains the caches, so that a new leader
 * can start at once; only the leader reconciles.
 */
import { once } from "node:events";
import type { ProberSettings } from "../monitoring/api/prober-settings.ts";
import type { OperatorSettings } from "../cluster/core/guest/plan-types.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { EventRecorder } from "../platform/kube/event-recorder.ts";
import { LeaderElection, type ElectionEnd, type Leadership } from "../platform/kube/leader-election.ts";
import type { KubeObject } from "../platform/kube/kube-object.ts";
import { CrdCompatibility } from "../platform/kube/crd-compatibility.ts";
import { WorkQueue } from "../platform/kube/work-queue.ts";
import { encodeOperatorReport } from "../monitoring/watchdog/core/operator-report.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { type Certificates, startCertificates } from "../cluster/certificates/certificates.ts";
import { DrPolicyReconciler, NO_POLICY } from "../recovery/operator/dr-policy-reconciler.ts";
import { runAgentRollout } from "./agent-rollout-controller.ts";
import { OperatorSpread } from "./operator-spread-controller.ts";
import { runEtcdRollout } from "./etcd-rollout-controller.ts";
import { runReservations } from "./reservation-controller.ts";
import { runDrainController } from "./released-vmi-drains.ts";
import { KubeProtectedVmCluster } from "./kube-protected-vm-cluster.ts";
import { MonitoringLoop } from "../monitoring/operator/monitoring-loop.ts";
import type { OtlpExporter } from "../monitoring/operator/otlp-exporter.ts";
import { ProbeMetrics } from "../monitoring/operator/probe-metrics.ts";
import type { MonitoringPeers } from "../monitoring/operator/round-collector.ts";
import { UsageRecorder } from "../monitoring/operator/usage-recorder.ts";
import { ObjectCaches } from "../cluster/informers/object-caches.ts";
import { OperatorMetrics } from "./operator-metrics.ts";
import { PairStoreController, type PairStoreSettings } from "./pair-store-controller.ts";
import { ProtectedVmReconciler } from "./protected-vm-reconciler.ts";
import { runExemptionSweep } from "./pruning-exemption.ts";
import type { QuorumRecords } from "./quorum-records.ts";
import { QuorumReporter } from "./quorum-reporter.ts";
import type { Recoveries } from "../recovery/operator/recoveries.ts";
import { RecoveryCredentials } from "../recovery/operator/recovery-credentials.ts";
import { RestoreKey } from "../recovery/operator/restore-key.ts";
import { SnapshotVault } from "../recovery/operator/snapshot-vault.ts";
import type { RenewalServer } from "../cluster/certificates/external-renewal.ts";
import { listRenewalServers } from "./renewal-servers.ts";
import { ServiceRouter } from "./services/service-router.ts";
import { SplitSitePairReconciler } from "./split-site-pair-reconciler.ts";
import { GuestSides } from "./streams/guest-sides.ts";
import type { CertificateWatch } from "../platform/net/certificate-watch.ts";
import { OPERATOR_LEASE } from "../api/custom-resource.ts";
import { omitUndefined } from "../lib/omit-undefined.ts";
import { createSpecExpander } from "../cluster/informers/spec-expander.ts";
import { EXPANSION_TIMEOUT_MS } from "./expansion-cache.ts";

export type OperatorOptions = {
  readonly certificateWatch?: CertificateWatch | undefined;
  readonly cluster: Cluster;
  readonly settings: OperatorSettings;
  /** Whether cert-manager issues the CAs of the installation. */
  readonly usesCertManager: boolean;
  /** Whether the replicas serve VNC and serial consoles of guests. */
  readonly servesStreams: boolean;
  /** Whether a watchdog receives reports about the nodes. */
  readonly hasWatchdog: boolean;
  /** The servers whose certificates are renewed, besides those that custom resources name. */
  readonly renewalServers?: readonly RenewalServer[] | undefined;
  /** Undefined if probing is disabled. */
  readonly probing?: { readonly settings: ProberSettings; readonly peers: MonitoringPeers } | undefined;
  /** Also exports the probes' metrics under OpenTelemetry's names. */
  readonly otlp?: OtlpExporter | undefined;
  readonly quorumRecords: QuorumRecords;
  /** Undefined unless the quorum is a pair store. */
  readonly pairStore?: PairStoreSettings | undefined;
  readonly recoveries: Recoveries;
  /** The Secret with the key of the vault for snapshots; undefined if they are not enabled. */
  readonly snapshotKeySecret?: string | undefined;
  /** Leader election identity, unique to this process. */
  readonly identity: string;
  /** Is called after every action with the action's tag. */
  readonly afterAction?: ((step: string) => void) | undefined;
  readonly log: Log;
};

/** Shorter than usual: if the leader is lost together with its node, nothing is reconciled for this long. */
const LEASE_TIMING = { leaseMs: 7_000, renewMs: 5_000, retryMs: 1_000 };
/** Every ProtectedVM is reconciled at this interval, even without changes. */
const RESYNC_MS = 600_000;

export class Operator {
  readonly #options: OperatorOptions;
  readonly #caches: ObjectCaches;
  readonly metrics = new OperatorMetrics();
  readonly probeMetrics: ProbeMetrics;
  readonly guestSides: GuestSides;
  readonly #quorumReporter = new QuorumReporter();
  #queue: WorkQueue | undefined;
  #sitesQueue: WorkQueue | undefined;
  #policiesQueue: WorkQueue | undefined;
  #pairStore: PairStoreController | undefined;
  #isReady = false;

  constructor(options: OperatorOptions) {
    this.#options = options;
    this.probeMetrics = new ProbeMetrics(options.otlp);
    this.#caches = new ObjectCaches({
      cluster: options.cluster,
      namespace: options.settings.namespace,
      onChange: (key) => {
        this.#queue?.add(key);
      },
      onSitesChange: (name) => {
        this.#sitesQueue?.add(name);
      },
      onPolicyChange: (name) => {
        this.#policiesQueue?.add(name);
      },
      log: options.log,
    });
    this.guestSides = new GuestSides(this.#caches, options.settings.namespace);
  }

  /** Whether the caches are synced, so that this process could lead. */
  get isReady(): boolean {
    return this.#isReady;
  }

  /**
   * Runs for leader election until `stop`. An API server outage makes every replica lose leadership; if the process
   * exited then, the kubelet's restart backoff would grow to five minutes.
   */
  async run(stop: AbortSignal): Promise<ElectionEnd> {
    const { cluster, settings, identity, log } = this.#options;
    const stopped = new Promise<void>((resolve) => {
      stop.addEventListener("abort", () => resolve());
    });
    try {
      await Promise.race([this.#caches.start(), stopped]);
      this.#isReady = !stop.aborted;
      const lease = { namespace: settings.namespace, name: OPERATOR_LEASE, timing: LEASE_TIMING };
      const annotate = (): Readonly<Record<string, string>> =>
        this.#quorumReporter.encodeAnnotations(identity, this.#pairStore?.redundancy);
      for (;;) {
        const election = new LeaderElection({ cluster, identity, annotate, log, ...lease });
        const end = await election.run((leadership) => this.#lead(leadership), stop);
        if (end !== "lost" || stop.aborted) {
          return end;
        }
      }
    } finally {
      this.#isReady = false;
      await this.#caches.stop();
    }
  }

  async #lead(leadership: Leadership): Promise<void> {
    const { cluster, settings, quorumRecords, recoveries, identity, log, afterAction } = this.#options;
    const events = new EventRecorder({ cluster, controller: "twinrun.dev/operator", instance: identity, log });
    const certificates = this.#startCertificates();
    const monitoring = this.#openMonitoring(leadership, certificates, events);
    const pairStore = this.#runPairStore(leadership.signal);
    await this.#pairStore?.waitForFirstReport();
    const restoreKey = await this.#openRestoreKey();
    const view = new KubeProtectedVmCluster({
      cluster,
      crdCompatibility: new CrdCompatibility(log),
      caches: this.#caches,
      events,
      settings,
      quorumRecords,
      recoveries,
      signRestoreGrant: restoreKey.sign,
      readMonitoring: (protectedVm) => (monitoring === undefined ? "off" : monitoring.readStatus(protectedVm)),
      readStoreRedundancy: () => this.#pairStore?.redundancy,
      isLeader: () => leadership.isCertain(),
    });
    const reconciler = new ProtectedVmReconciler({
      cluster: view,
      expand: createSpecExpander({ cluster, call: { timeoutMs: EXPANSION_TIMEOUT_MS } }),
      nowMs: Date.now,
      log,
      ...omitUndefined({ afterAction }),
    });
    const queue = new WorkQueue({
      work: (key) => reconciler.reconcile(key),
      onFinished: (run) => this.metrics.recordReconcile(run),
      log,
    });
    this.#queue = queue;
    this.metrics.setLeader(true);
    this.#queueAll();
    const resync = setInterval(() => this.#queueAll(), RESYNC_MS);
    queue.start();
    const sitesQueue = this.#startSites(() => leadership.isCertain());
    const snapshotVault = this.#openSnapshotVault(restoreKey);
    const policiesQueue = this.#startPolicies(() => leadership.isCertain(), restoreKey, snapshotVault);
    const shared = { cluster, namespace: settings.namespace, log, signal: leadership.signal };
    const controllers = [
      new ServiceRouter({ ...shared, caches: this.#caches, leadership }).run(),
      pairStore,
      this.#quorumReporter.run(shared),
      runEtcdRollout(shared),
      new OperatorSpread({ ...shared, caches: this.#caches, identity }).run(),
      runExemptionSweep(shared),
      runAgentRollout({ ...shared, caches: this.#caches }),
      runReservations({ ...shared, caches: this.#caches }),
      runDrainController({ ...shared, caches: this.#caches, events }),
      monitoring?.run(leadership.signal) ?? Promise.resolve(),
      this.#recordUsage(leadership.signal),
      snapshotVault?.run(leadership.signal) ?? Promise.resolve(),
    ];
    if (!leadership.signal.aborted) {
      await once(leadership.signal, "abort");
    }
    clearInterval(resync);
    this.#queue = undefined;
    this.#sitesQueue = undefined;
    this.#policiesQueue = undefined;
    this.metrics.setLeader(false);
    await Promise.all([queue.stop(), sitesQueue.stop(), policiesQueue.stop(), certificates.stop(), ...controllers]);
    await events.stop();
  }

  #queueAll(): void {
    this.#caches.protectedVms.keys().forEach((key) => this.#queue?.add(key));
  }

  async #runPairStore(signal: AbortSignal): Promise<void> {
    const { cluster, settings, pairStore, log } = this.#options;
    const shared = { cluster, caches: this.#caches, namespace: settings.namespace, log };
    this.#pairStore =
      pairStore && new PairStoreController({ ...pairStore, ...shared, onChanged: () => this.#queueAll() });
    await this.#pairStore?.run(signal);
    this.#pairStore = undefined;
  }

  #startCertificates(): Certificates {
    const { cluster, settings, recoveries, renewalServers = [], log } = this.#options;
    return startCertificates(cluster, {
      namespace: settings.namespace,
      usesCertManager: this.#options.usesCertManager,
      servesStreams: this.#options.servesStreams,
      hasVault: recoveries.isVaultOurs,
      hasSnapshots: this.#options.snapshotKeySecret !== undefined,
      hasWatchdog: this.#options.hasWatchdog,
      listRenewalServers: () => listRenewalServers(renewalServers, this.#caches, recoveries),
      log,
    });
  }

  #openMonitoring(
    leadership: Leadership,
    certificates: Certificates,
    events: EventRecorder,
  ): MonitoringLoop | undefined {
    const { cluster, settings, probing, log } = this.#options;
    if (probing === undefined) {
      return undefined;
    }
    return new MonitoringLoop({
      ...probing,
      cluster,
      certificates,
      caches: this.#caches,
      namespace: settings.namespace,
      metrics: this.probeMetrics,
      record: (regarding, { type, reason, message }) => {
        events.record({ regarding, type, reason, action: reason, note: message });
      },
      onStatusChanged: (key) => {
        this.#queue?.add(key);
      },
      isLeader: () => leadership.isCertain(),
      nowMs: Date.now,
      log,
    });
  }

  async #recordUsage(signal: AbortSignal): Promise<void> {
    const { cluster, probing, log } = this.#options;
    if (probing !== undefined) {
      await new UsageRecorder({
        cluster,
        caches: this.#caches,
        peers: probing.peers,
        nowMs: Date.now,
        log,
        signal,
      }).run();
    }
  }

  #startSites(isLeader: () => boolean): WorkQueue {
    const { cluster, settings, log } = this.#options;
    const { namespace } = settings;
    const reconciler = new SplitSitePairReconciler({
      cluster: withCrdCompatibility(cluster, log),
      caches: this.#caches,
      namespace,
      isLeader,
      nowMs: Date.now,
    });
    const queue = new WorkQueue({ work: (name) => reconciler.reconcile(name), workerCount: 1, log });
    this.#sitesQueue = queue;
    this.#caches.splitSitePairs.keys().forEach((name) => queue.add(name));
    queue.start();
    return queue;
  }

  /** Read before the first reconcile, because the vault would refuse a restore without a grant. */
  async #openRestoreKey(): Promise<RestoreKey> {
    const { cluster, settings, log } = this.#options;
    const restoreKey = new RestoreKey({ cluster, namespace: settings.namespace, log });
    if (this.#caches.drPolicies.list().length > 0) {
      await restoreKey.reconcile();
    }
    return restoreKey;
  }

  #openSnapshotVault(restoreKey: RestoreKey): SnapshotVault | undefined {
    const { cluster, settings, snapshotKeySecret: keySecret, log } = this.#options;
    const { namespace } = settings;
    return keySecret === undefined ? undefined : new SnapshotVault({ cluster, namespace, keySecret, restoreKey, log });
  }

  #startPolicies(isLeader: () => boolean, restoreKey: RestoreKey, snapshotVault: SnapshotVault | undefined): WorkQueue {
    const { cluster, settings, log } = this.#options;
    const { namespace } = settings;
    const shared = { cluster, namespace, isLeader, nowMs: Date.now };
    const { hasVault } = this.#options.recoveries;
    const credentials = new RecoveryCredentials({ ...shared, restoreKey, hasVault, snapshotVault });
    const reconciler = new DrPolicyReconciler({
      ...shared,
      cluster: withCrdCompatibility(cluster, log),
      caches: this.#caches,
      credentials,
    });
    const queue = new WorkQueue({ work: (name) => reconciler.reconcile(name), workerCount: 1, log });
    this.#policiesQueue = queue;
    [NO_POLICY, ...this.#caches.drPolicies.keys()].forEach((name) => queue.add(name));
    queue.start();
    return queue;
  }

  /** Only the leader reports to the watchdog, because the other replicas may know less. */
  encodeWatchdogReport(): string | undefined {
    const { nodes, agents, pairs, splitSitePairs, protectedVms } = this.#caches;
    const objects = {
      nodes: nodes.list(),
      agents: agents.list(),
      pairs: pairs.list(),
      sitePairs: splitSitePairs.list(),
    };
    const certificates = this.#options.certificateWatch?.expiring ?? [];
    return this.#queue === undefined
      ? undefined
      : encodeOperatorReport({ ...objects, certificates, protectedVms: protectedVms.list() });
  }

  formatMetrics(): string {
    const own = this.metrics.format({
      waitingCount: this.#queue?.waitingCount ?? 0,
      failingCount: this.#queue?.failingCount ?? 0,
      protectedVms: this.#caches.protectedVms.list(),
      drPolicies: this.#caches.drPolicies.list(),
      pairs: this.#caches.pairs.list(),
      nodes: this.#caches.nodes.list(),
      agents: this.#caches.agents.list(),
      storeRedundancy: this.#pairStore?.redundancy,
    });
    return own + this.probeMetrics.format() + (this.#options.certificateWatch?.formatMetrics() ?? "");
  }
}

function withCrdCompatibility(cluster: Cluster, log: Log): Pick<Cluster, "applyStatus"> {
  const crdCompatibility = new CrdCompatibility(log);
  return {
    applyStatus: <T extends KubeObject>(intent: T, fieldManager: string): Promise<T> =>
      crdCompatibility.apply(intent, (pruned) => cluster.applyStatus(pruned, fieldManager)),
  };
}
