/**
 * Usage recorder of the leading operator: one request per node and minute, and one write per running VM every five minutes.
 * The history is stored only in the cluster, so a new leader continues it.
 */
import { API_VERSION, OPERATOR_FIELD_MANAGER } from "../../api/custom-resource.ts";
import type { UsageSample } from "../../api/usage-history.ts";
import type { UsageHistoryView } from "../../cluster/core/objects/object-views.ts";
import type { ObjectCaches, StoredVm } from "../../cluster/informers/object-caches.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf } from "../../platform/kube/kube-object.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { type NodeStats, parseNodeStats } from "../api/node-stats.ts";
import { findNodeAddress } from "../core/probing/round-plan.ts";
import {
  addUsageReading,
  mergeUsageSamples,
  type OpenInterval,
  USAGE_READ_INTERVAL_MS,
  type UsageReading,
} from "../core/usage-sampling.ts";
import type { MonitoringPeers } from "./round-collector.ts";
import { readVmSize } from "../../cluster/core/objects/vm-views.ts";

export type UsageRecorderOptions = {
  readonly cluster: Pick<Cluster, "read" | "apply" | "applyStatus">;
  readonly caches: {
    readonly protectedVms: Pick<ObjectCaches["protectedVms"], "list">;
    readonly nodes: Pick<ObjectCaches["nodes"], "get">;
  };
  readonly peers: Pick<MonitoringPeers, "queryAgent">;
  readonly nowMs: () => number;
  readonly log: Log;
  readonly signal: AbortSignal;
};

type Track = { readonly vm: StoredVm; readonly open: OpenInterval | undefined; unwritten: readonly UsageSample[] };

const historyKind = kindOf(API_VERSION, "UsageHistory");

export class UsageRecorder {
  readonly #options: UsageRecorderOptions;
  /** By the UID of the ProtectedVM. */
  #tracks = new Map<string | undefined, Track>();
  #isFailing = false;

  constructor(options: UsageRecorderOptions) {
    this.#options = options;
  }

  /** Runs until the signal is aborted. */
  async run(): Promise<void> {
    const { signal } = this.#options;
    while (!signal.aborted) {
      await Promise.all([this.record(), sleep(USAGE_READ_INTERVAL_MS, signal)]);
    }
  }

  /** Takes one reading of every VM, and writes the completed samples. A failed write is retried in the next call. */
  async record(): Promise<void> {
    const { caches, nowMs } = this.#options;
    const vms = caches.protectedVms.list().filter(({ metadata }) => metadata.deletionTimestamp === undefined);
    const byNode = [...Map.groupBy(vms, ({ status }) => status?.primary?.node ?? "")];
    const tracks = await Promise.all(
      byNode.map(async ([node, own]) => {
        const stats = await this.#queryNode(node, own);
        return own.map((vm) => this.#advance(vm, stats && findReading(vm, stats, nowMs())));
      }),
    );
    this.#tracks = new Map(tracks.flat().map((track) => [track.vm.metadata.uid, track]));
    await this.#writeAll();
  }

  async #queryNode(node: string, vms: readonly StoredVm[]): Promise<NodeStats | undefined> {
    const { caches, peers, log } = this.#options;
    const host = findNodeAddress(caches.nodes.get(node));
    const guests = vms.flatMap(({ status }) => status?.guest ?? []);
    try {
      return host === undefined ? undefined : parseNodeStats(await peers.queryAgent({ node, host }, guests), node);
    } catch (error) {
      log.debug({ node, error }, "cannot read the usage of a node's VMs");
      return undefined;
    }
  }

  #advance(vm: StoredVm, reading: UsageReading | undefined): Track {
    const { open: before, unwritten = [] } = this.#tracks.get(vm.metadata.uid) ?? {};
    const { open, sample } = addUsageReading(before, reading);
    return { vm, open, unwritten: mergeUsageSamples(unwritten.concat(sample ?? []), this.#options.nowMs()) };
  }

  /** One at a time, so that the reconcilers' requests never wait behind these. */
  async #writeAll(): Promise<void> {
    const { signal, log } = this.#options;
    const errors: unknown[] = [];
    for (const track of this.#tracks.values()) {
      if (track.unwritten.length > 0 && !signal.aborted) {
        await this.#write(track).catch((error: unknown) => errors.push(error));
      }
    }
    if (errors.length > 0 && !this.#isFailing && !signal.aborted) {
      log.warn({ count: errors.length, error: errors[0] }, "cannot write usage histories; retrying every minute");
    }
    this.#isFailing = errors.length > 0;
  }

  async #write(track: Track): Promise<void> {
    const { cluster, nowMs, signal } = this.#options;
    const { namespace, name, uid = "" } = track.vm.metadata;
    const head = { apiVersion: API_VERSION, kind: historyKind.kind, metadata: { namespace, name } };
    const options = { signal };
    const stored = await cluster.read<UsageHistoryView>({ kind: historyKind, namespace, name }, options);
    const isOwn = stored?.spec?.protectedVmUid === uid;
    if (!isOwn) {
      const ownerReferences = [{ apiVersion: API_VERSION, kind: "ProtectedVM", name, uid }];
      const owned = { ...head, metadata: { namespace, name, ownerReferences }, spec: { protectedVmUid: uid } };
      await cluster.apply(owned, OPERATOR_FIELD_MANAGER, options);
    }
    const earlier = isOwn ? (stored.status?.samples ?? []) : [];
    const samples = mergeUsageSamples([...earlier, ...track.unwritten], nowMs());
    await cluster.applyStatus({ ...head, status: { samples } }, OPERATOR_FIELD_MANAGER, options);
    track.unwritten = [];
  }
}

function findReading({ spec, status = {} }: StoredVm, stats: NodeStats, wallMs: number): UsageReading | undefined {
  const side = stats.guests.find(({ guest, role }) => guest === status.guest && role === "primary");
  // The status can still have checkpoint metrics while no output waits for checkpoints.
  const isBuffering = spec.mode === "FaultTolerant" && status.standby !== undefined && status.resync === undefined;
  const checkpoint = isBuffering ? status.checkpoint : undefined;
  return side && { agentMs: stats.atMs, wallMs, side, memoryBytes: readVmSize({ status })?.memoryBytes, checkpoint };
}
