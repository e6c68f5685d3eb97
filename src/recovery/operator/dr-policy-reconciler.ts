/** Reconciles the status of DRPolicies and the credentials for their vaults. */
import { type DrPolicyStatus, parseDrPolicy } from "../../api/dr-policy.ts";
import {
  planDrPolicyStatus,
  type PolicyCredentials,
  type PolicyGuest,
  withoutPolicyMetrics,
} from "../core/plan/dr-policy-status.ts";
import { decideStatusWrite } from "../../cluster/core/objects/status-write.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { keyOf } from "../../platform/kube/kube-object.ts";
import { type ObjectCaches, findCachedPair } from "../../cluster/informers/object-caches.ts";
import type { RecoveryCredentials } from "./recovery-credentials.ts";
import { OPERATOR_FIELD_MANAGER } from "../../api/custom-resource.ts";

export type DrPolicyReconcilerOptions = {
  readonly cluster: Pick<Cluster, "applyStatus">;
  readonly caches: ObjectCaches;
  /** The namespace that holds the GuestPairs. */
  readonly namespace: string;
  readonly credentials: Pick<RecoveryCredentials, "reconcile" | "checkAfterMs">;
  /** Whether this process certainly leads at this moment. */
  readonly isLeader: () => boolean;
  /** Unix time in milliseconds, for timestamps in objects. */
  readonly nowMs: () => number;
};

type Written = { readonly status: DrPolicyStatus; readonly atMs: number };

/**
 * Queued on becoming leader and then periodically: the last DRPolicy may have been deleted while there was no leader,
 * and the failback certificate belongs to no policy.
 */
export const NO_POLICY = "";
/** Rate limit: every guest report triggers a reconcile, and there may be a thousand guests. */
const RECONCILE_INTERVAL_MS = 1_000;

export class DrPolicyReconciler {
  readonly #options: DrPolicyReconcilerOptions;
  /** The last written status by name, because the cache may be a moment old. */
  readonly #written = new Map<string, Written>();
  readonly #reconciledAtMs = new Map<string, number>();

  constructor(options: DrPolicyReconcilerOptions) {
    this.#options = options;
  }

  /** Returns the requeue delay. A name without a DRPolicy only removes orphaned credentials. */
  async reconcile(name: string): Promise<number | undefined> {
    const { caches, credentials, nowMs } = this.#options;
    if (!caches.drPolicies.isSynced) {
      return name === NO_POLICY ? RECONCILE_INTERVAL_MS : undefined; // The initial list will queue each policy.
    }
    const now = nowMs();
    const sinceMs = now - (this.#reconciledAtMs.get(name) ?? -Infinity);
    if (sinceMs >= 0 && sinceMs < RECONCILE_INTERVAL_MS) {
      return RECONCILE_INTERVAL_MS - sinceMs;
    }
    const found = await credentials.reconcile(caches.drPolicies.list().map((each) => parseDrPolicy(each, "DRPolicy")));
    const policyCredentials = found.get(name);
    if (policyCredentials === undefined || caches.drPolicies.get(name) === undefined) {
      this.#written.delete(name);
      this.#reconciledAtMs.delete(name);
      return name === NO_POLICY ? credentials.checkAfterMs : undefined;
    }
    this.#reconciledAtMs.set(name, now);
    return Math.min(credentials.checkAfterMs, (await this.#report(name, policyCredentials, now)) ?? Infinity);
  }

  /** Returns the delay of a deferred status write, if any. */
  async #report(name: string, credentials: PolicyCredentials, now: number): Promise<number | undefined> {
    const { caches, isLeader } = this.#options;
    const drPolicy = parseDrPolicy(caches.drPolicies.get(name), `DRPolicy ${name}`);
    const written = this.#written.get(name);
    const previous = written?.status ?? drPolicy.status;
    const status = planDrPolicyStatus({
      drPolicy,
      previous,
      credentials,
      guests: this.#listGuests(name),
      nodes: caches.nodes.list(),
      agents: caches.agents.list(),
      nowMs: now,
    });
    const decision = decideStatusWrite({ status: previous, atMs: written?.atMs }, status, {
      withoutMetrics: withoutPolicyMetrics,
      nowMs: now,
    });
    if (decision.tag === "write" && isLeader()) {
      await this.#write(name, status);
      this.#written.set(name, { status, atMs: now });
    }
    return decision.tag === "later" ? decision.afterMs : undefined;
  }

  #listGuests(policy: string): readonly PolicyGuest[] {
    const { caches, namespace } = this.#options;
    return caches.protectedVms.listBy("policy", policy).map(({ metadata, status }) => {
      return { name: keyOf(metadata), status, pair: findCachedPair(caches, namespace, metadata) };
    });
  }

  async #write(name: string, status: DrPolicyStatus): Promise<void> {
    const intent = { apiVersion: "twinrun.dev/v1alpha1", kind: "DRPolicy", metadata: { name }, status };
    try {
      await this.#options.cluster.applyStatus(intent, OPERATOR_FIELD_MANAGER);
    } catch (error) {
      if (!hasKubeCode(error, "NotFound")) {
        throw error; // NotFound is ignored: the object is gone, and nobody will read its status.
      }
    }
  }
}
