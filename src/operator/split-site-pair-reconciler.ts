/** SplitSitePair reconciler. It only maintains the status. */
import { type GuestPair, parseGuestPair } from "../api/guest-pair.ts";
import { parseSplitSitePair, type SplitSitePairStatus } from "../api/split-site-pair.ts";
import { planSplitSiteStatus, withoutSiteMetrics } from "./core/split-sites.ts";
import { decideStatusWrite } from "../cluster/core/objects/status-write.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { hasKubeCode } from "../platform/kube/kube-failure.ts";
import { type ObjectCaches, findCachedPair } from "../cluster/informers/object-caches.ts";
import { OPERATOR_FIELD_MANAGER } from "../api/custom-resource.ts";

export type SplitSiteReconcilerOptions = {
  readonly cluster: Pick<Cluster, "applyStatus">;
  readonly caches: ObjectCaches;
  /** The namespace that holds the GuestPairs. */
  readonly namespace: string;
  /** Whether this process certainly leads at this moment. */
  readonly isLeader: () => boolean;
  /** Unix time in milliseconds. */
  readonly nowMs: () => number;
};

type Written = { readonly status: SplitSitePairStatus; readonly atMs: number };

export class SplitSitePairReconciler {
  readonly #options: SplitSiteReconcilerOptions;
  /** The last written status by name, because the cache may be a moment old. */
  readonly #written = new Map<string, Written>();

  constructor(options: SplitSiteReconcilerOptions) {
    this.#options = options;
  }

  /** Returns a requeue delay only if a status write is rate-limited. */
  async reconcile(name: string): Promise<number | undefined> {
    const { caches, nowMs, isLeader } = this.#options;
    const stored = caches.splitSitePairs.get(name);
    if (stored === undefined) {
      this.#written.delete(name);
      return undefined;
    }
    const splitSitePair = parseSplitSitePair(stored, `SplitSitePair ${name}`);
    const written = this.#written.get(name);
    const previous = written?.status ?? splitSitePair.status;
    const now = nowMs();
    const status = planSplitSiteStatus({
      splitSitePair,
      previous,
      pairs: this.#listPairs(name),
      nowMs: now,
      nodes: caches.nodes.list(),
      agents: caches.agents.list(),
    });
    const decision = decideStatusWrite({ status: previous, atMs: written?.atMs }, status, {
      withoutMetrics: withoutSiteMetrics,
      nowMs: now,
    });
    if (decision.tag === "write" && isLeader()) {
      await this.#write(name, status);
      this.#written.set(name, { status, atMs: now });
    }
    return decision.tag === "later" ? decision.afterMs : undefined;
  }

  #listPairs(sites: string): readonly GuestPair[] {
    const { caches, namespace } = this.#options;
    return caches.protectedVms.listBy("sites", sites).flatMap(({ metadata }) => {
      const stored = findCachedPair(caches, namespace, metadata);
      return stored === undefined ? [] : [parseGuestPair(stored, stored.metadata.name)];
    });
  }

  async #write(name: string, status: SplitSitePairStatus): Promise<void> {
    const intent = { apiVersion: "twinrun.dev/v1alpha1", kind: "SplitSitePair", metadata: { name }, status };
    try {
      await this.#options.cluster.applyStatus(intent, OPERATOR_FIELD_MANAGER);
    } catch (error) {
      if (!hasKubeCode(error, "NotFound")) {
        throw error; // NotFound is ignored: the object is gone, and nobody will read its status.
      }
    }
  }
}
