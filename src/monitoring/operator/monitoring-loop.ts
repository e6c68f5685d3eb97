/**
 * The leader's monitoring loop: it queries probers and agents, evaluates each guest, and triggers status writes.
 *
 * A guest waits only for its own prober, its own nodes and its dependencies. Pods, certificates and Services are
 * reconciled in a separate loop, so a slow API server delays no round. No requests are sent while no guest has probes.
 */
import type { MonitoringStatus } from "../../api/monitoring-status.ts";
import type { NodeStats } from "../api/node-stats.ts";
import type { ClusterNode } from "../../cluster/core/objects/cluster-objects.ts";
import type { PlannedEvent } from "../../cluster/core/guest/plan-types.ts";
import { ROUND_MS, type SpareNode } from "../core/slowdown/monitoring-round.ts";
import { listDependencies, type ProberResponse, sortDependenciesFirst } from "../core/probing/guest-round.ts";
import { type ProbedGuest, type ProbedVm, viewProbedGuest } from "../core/probing/probed-guest.ts";
import { planProbing, type ProbeSource } from "../core/probing/round-plan.ts";
import type { ServiceAddress } from "../core/probing/service-address.ts";
import { findSpareNode } from "../core/probing/spare-node.ts";
import { keyOf } from "../../platform/kube/kube-object.ts";
import { present } from "../../lib/assert.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { type ObjectCaches, type StoredVm, findCachedPair } from "../../cluster/informers/object-caches.ts";
import { GuestFindings } from "./guest-findings.ts";
import type { ProbeMetrics } from "./probe-metrics.ts";
import { type GuestsByNamespace, ProberController, type ProberControllerOptions } from "./prober-controller.ts";
import { type MonitoringPeers, RoundCollector } from "./round-collector.ts";
import { ServiceAddresses, type ServiceAddressesOptions } from "./service-addresses.ts";

export type MonitoringOptions = Omit<ProberControllerOptions, "findNode"> &
  ServiceAddressesOptions & {
    readonly caches: {
      readonly protectedVms: Pick<ObjectCaches["protectedVms"], "get" | "list" | "listBy">;
      readonly pairs: Pick<ObjectCaches["pairs"], "get" | "listBy">;
      readonly vmis: Pick<ObjectCaches["vmis"], "get">;
      readonly nodes: Pick<ObjectCaches["nodes"], "get" | "list">;
      readonly agents: Pick<ObjectCaches["agents"], "list">;
      readonly machines: Pick<ObjectCaches["machines"], "get">;
    };
    /** The namespace of the GuestPairs. */
    readonly namespace: string;
    readonly peers: MonitoringPeers;
    readonly metrics: Pick<ProbeMetrics, "record" | "forget">;
    readonly record: (protectedVm: StoredVm, event: PlannedEvent) => void;
    /** Called with the key of a ProtectedVM whose status should be written. */
    readonly onStatusChanged: (key: string) => void;
  };

type PendingInputs = {
  readonly source: ProbeSource;
  readonly response: Promise<ProberResponse> | undefined;
  readonly stats: ReadonlyMap<string, Promise<NodeStats | undefined>>;
  /** The evaluations of its dependencies. */
  readonly after: readonly Promise<void>[];
};

export class MonitoringLoop {
  readonly #options: MonitoringOptions;
  readonly #findings: GuestFindings;
  readonly #probers: ProberController;
  readonly #services: ServiceAddresses;
  readonly #collector: RoundCollector;

  constructor(options: MonitoringOptions) {
    const { caches, metrics } = options;
    const findNode = (name: string): ClusterNode | undefined => caches.nodes.get(name);
    this.#options = options;
    this.#findings = new GuestFindings(metrics);
    const probed = caches.protectedVms.list().filter(({ status }) => status?.monitoring !== undefined);
    const previousNamespaces = probed.map(({ metadata }) => metadata.namespace ?? "");
    this.#probers = new ProberController({ ...options, findNode }, previousNamespaces);
    this.#services = new ServiceAddresses(options);
    this.#collector = new RoundCollector({ ...options, findNode });
  }

  /** The value for status.monitoring; undefined while this leader has no findings for the guest. */
  readStatus(protectedVm: Pick<ProbedVm, "metadata">): MonitoringStatus | undefined {
    return this.#findings.readPublished(protectedVm);
  }

  /** Runs until the signal is aborted; never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#repeat(() => this.reconcile(signal), signal), this.#repeat(() => this.collect(), signal)]);
    await this.stop();
  }

  /** Stops the pod watch, closes the connections, and removes the guests' metrics. */
  async stop(): Promise<void> {
    this.#findings.track([]);
    this.#options.peers.close();
    await this.#probers.stop();
  }

  /** Reconciles pods, certificates and Services once. */
  async reconcile(signal: AbortSignal): Promise<void> {
    const guests = this.#viewGuests();
    await Promise.all([this.#probers.reconcile(guests), this.#services.refresh([...guests.values()].flat(), signal)]);
  }

  /** Runs one round. A new leader waits for its pod cache to sync, or it would report all pods as missing. */
  async collect(): Promise<void> {
    const { caches } = this.#options;
    this.#findings.track(caches.protectedVms.listBy("probed", ""));
    this.#collector.startRound();
    if (!this.#probers.isSynced) {
      return;
    }
    const guests = this.#viewGuests();
    const stats = this.#collector.queryAgents([...guests.values()].flat());
    await Promise.all(
      [...guests].map(([namespace, namespaceGuests]) => this.#collectNamespace(namespace, namespaceGuests, stats)),
    );
  }

  async #repeat(work: () => Promise<void>, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const startedAtMs = monotonicMs();
      await work().catch((error: unknown) => {
        this.#options.log.error({ error }, "a monitoring round failed");
      });
      // Even if rounds take too long, the protection of guests gets its share of the operator.
      await sleep(Math.max(ROUND_MS / 5, startedAtMs + ROUND_MS - monotonicMs()), signal);
    }
  }

  #viewGuests(): GuestsByNamespace {
    const { caches, namespace } = this.#options;
    const guests = caches.protectedVms.listBy("probed", "").map((protectedVm) => {
      const { metadata, status } = protectedVm;
      return viewProbedGuest({
        protectedVm,
        pair: findCachedPair(caches, namespace, metadata),
        findVmi: (name) => caches.vmis.get(keyOf(name)),
        known: (this.#findings.readNewest(metadata.namespace ?? "", metadata.name) ?? status?.monitoring)?.target,
      });
    });
    // Cache order changes with every write, which would keep reassigning the guests that overflow to another prober.
    guests.sort((one, other) => (one.name < other.name ? -1 : 1));
    return Map.groupBy(guests, (guest) => guest.namespace);
  }

  async #collectNamespace(
    namespace: string,
    guests: readonly ProbedGuest[],
    stats: PendingInputs["stats"],
  ): Promise<void> {
    const { caches, log } = this.#options;
    const { assignments, sources } = planProbing({
      guests,
      probers: this.#probers.listStates(namespace, guests),
      isUnresponsive: this.#collector.isUnresponsive,
      findService: (name) => this.#services.find(namespace, name),
      findNode: (name) => caches.nodes.get(name),
    });
    const responses = new Map(
      [...assignments].map(([prober, assignment]) => [prober, this.#collector.queryProber(prober, assignment)]),
    );
    const evaluations = new Map<string, Promise<void>>();
    for (const guest of sortDependenciesFirst(guests)) {
      const source = present(sources.get(guest), "every guest is planned for");
      const response = "prober" in source ? responses.get(source.prober) : undefined;
      const after = listDependencies(guest).flatMap((name) => evaluations.get(name) ?? []);
      const evaluation = this.#evaluate(guest, { source, response, stats, after }).catch((error: unknown) => {
        log.error({ protectedVm: keyOf(guest), error }, "cannot evaluate the monitoring round of a VM");
      });
      evaluations.set(guest.name, evaluation);
    }
    await Promise.all([...evaluations.values(), ...responses.values()]);
  }

  #findSpare(protectedVm: StoredVm): SpareNode | undefined {
    const { caches, namespace } = this.#options;
    const { metadata, spec } = protectedVm;
    return findSpareNode({
      protectedVm,
      pair: findCachedPair(caches, namespace, metadata),
      machine: spec.virtualMachineRef && caches.machines.get(keyOf({ ...metadata, ...spec.virtualMachineRef })),
      nodes: caches.nodes.list(),
      agents: caches.agents.list(),
    });
  }

  async #evaluate(guest: ProbedGuest, { source, stats, after, ...pending }: PendingInputs): Promise<void> {
    const { caches, nowMs, record, onStatusChanged } = this.#options;
    const { namespace } = guest;
    const response = (await pending.response) ?? { atMs: nowMs(), error: "it was not queried" };
    const primary = await stats.get(guest.primary?.node ?? "");
    const standby = await stats.get(guest.standby?.node ?? "");
    await Promise.all(after);
    const protectedVm = caches.protectedVms.get(keyOf(guest));
    if (protectedVm?.metadata.uid !== guest.uid) {
      return;
    }
    const newest = listDependencies(guest).map((name) => [name, this.#findings.readNewest(namespace, name)] as const);
    const findService = (name: string): ServiceAddress => this.#services.find(namespace, name);
    const responses = {
      guest,
      source,
      response,
      primary,
      standby,
      dependencies: Object.fromEntries(newest),
      findService,
      findSpare: () => this.#findSpare(protectedVm),
    };
    const { shouldPublish, events } = this.#findings.step(responses, protectedVm.spec);
    for (const event of events) {
      record(protectedVm, event);
    }
    if (shouldPublish) {
      onStatusChanged(keyOf(guest));
    }
  }
}
